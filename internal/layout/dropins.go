package layout

// Where systemd is too old to hand over Identity as credentials, these drop-ins have it copied below IdentityCopies,
// into a folder for each unit that runs.
const (
	FetchIdentityDropIn   Place = "/etc/systemd/system/sluice-fetch.service.d/identity.conf"
	PointerIdentityDropIn Place = "/etc/systemd/system/sluice-pointer@.service.d/identity.conf"
)

// DropIns are those that enroll may write. Any other is of the box's owner.
var DropIns = []Place{StoreDropIn, FetchIdentityDropIn, PointerIdentityDropIn}
