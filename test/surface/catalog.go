package surface

// This file says how to recognize things in the source: by some of their members or words, which no other has together.
// A release may lack an entry. JSON that no entry recognizes is an error, so each new document or output adds one.

// A document is JSON that one build writes and another reads strictly.
type document struct {
	name   string
	ladder string // that counts its versions; none if its first version is the only one
	has    string
}

var documents = []document{
	{"acts", "acts", ".payload.acts"},
	{"ages", "records", ".schema .since"},
	{"applied", "records", ".schema .manifest_sha256 .at"},
	{"bakes", "records", ".schema .bakes"},
	{"boxes", "boxes", ".payload.boxes"},
	{"contact", "records", ".schema .trouble"},
	{"copies", "", ".schema .owners"},
	{"deployment", "trust", ".store .trust"},
	{"downloads", "records", ".schema .promotes !.label"},
	{"draft", "", ".format .guesses"},
	{"drift", "records", ".schema .set_damaged"},
	{"enrolment", "enrolment", ".payload.heartbeat"},
	{"envelope", "envelope", ".payloadType"},
	{"excused", "records", ".schema .excused"},
	{"heartbeat", "heartbeat", ".schema .speaks .components"},
	{"hint", "hint", ".schema .noop"},
	{"image-config", "", ".stop_signal"},
	{"image-network", "", ".network !.digest"},
	{"image-source", "", ".network .digest"},
	{"invitation", "invitations", ".schema .trust_sha256"},
	{"invitations", "invitations", ".payload.invitations"},
	{"journal", "records", ".schema .was_active"},
	{"manifest", "manifest", ".schema .version_command"},
	{"pending", "records", ".schema .waited_ms"},
	{"pointer", "pointer", ".payload.current"},
	{"probe-report", "records", ".schema .probes"},
	{"receipt", "receipt", ".schema .label .promotes"},
	{"result", "records", ".schema .took_ms"},
	{"saved-setting", "", ".path .exists"},
	{"seen", "records", ".schema .channels"},
	{"self-check", "", ".at .faults"},
	{"session", "", ".grants"},
	{"staged", "records", ".schema .manifest_sha256 !.at !.excused !.file"},
	{"tokens", "records", ".schema .tokens"},
	{"trial", "records", ".schema .prior"},
	{"trust", "trust", ".payload.families"},
	{"turn", "records", ".schema .spread_ms"},
	{"verdict", "records", ".schema .verdict"},
	{"versions", "records", ".schema .versions"},
}

// outputs are JSON for other people's programs, which may get more members. Their names say how to get them.
var outputs = map[string]string{
	"box -json":           ".schema .todo",
	"box -nodes -json":    ".schema .nodes",
	"bundle -json":        ".file .tar_size",
	"delta -json":         ".schema .old_sha256",
	"forget -json":        ".schema .granted",
	"init -restore -json": ".schema .missing_bundles",
	"init -json":          ".schema .can_enroll",
	"init -plan":          ".schema .box_store",
	"invite -json":        ".schema .invitations[]",
	"invite LABEL -json":  ".schema .invitation .uses",
	"join -json":          ".schema .trusted",
	"join -json, console": ".schema .console",
	"keygen -json":        ".schema .public_file",
	"migrate -json":       ".schema .from .deployment_file",
	"migrate -plan":       ".schema .migrates",
	"pause -json":         ".schema .steered", // also that of continue
	"refresh -plan":       ".schema .renews",
	"token -json":         ".schema .users",
	"token LABEL -json":   ".schema .action .token",
	"trust accept -json":  ".schema .new_boxes",
	"trust publish -json": ".schema .signed_again",
	"update -wait-json":   ".schema .outcomes", // also that of rollback and set
	"history -json":       ".schema .history !.current",
	"set -json":           ".schema .setup",
	"status -json":        ".schema .boxes[] !.effects",
	"status -notify":      ".schema .event",
	"trust show -json":    ".payload.families",
	"update -json":        ".payload.current", // also that of rollback, refresh and set
	"update -plan":        ".promoted_at .boxes[]",
	"update -plan wave":   ".wave .witnesses", // in the plan of a promote in waves
	"update -plan record": ".channel .healthy",
	"why -json":           ".row .code", // an array of these
	"console order":       ".args .terminal",
	"console answer":      ".id .status",
	"console event":       ".kind .answer .card",
	"console reply":       ".secret .yes",
	"API box":             ".label .story .causes",
	"API boxes":           ".boxes .found",
	"API change":          ".id .phase .plan",
	"API channels":        ".channels[].promotable_to !.headline",
	"API history":         ".events .pages",
	"API invitations":     ".invitations[].used !.schema",
	"API kinds":           ".kinds[].own_lines",
	"API logs":            ".text .why",
	"API overview":        ".headline .troubles",
	"API people":          ".people[].until",
	"API error":           ".error.code !.id",
	"API request":         ".action .with_data .uploads",
	"console answer me":   ".label .role !.schema",
}

// inputs are JSON that other people's programs write, and Sluice only reads. They promise nothing.
var inputs = map[string]string{
	"an image's configuration":    ".rootfs.diff_ids",
	"an image's manifest":         ".manifests .layers",
	"an OpenID provider's claims": ".azp .email",
	"an OpenID provider's scopes": ".scopes_supported",
	"the logs of why -json":       ".logs !.row",
	"journalctl -o json":          ".MESSAGE ._PID",
	"manifest.json of a folder":   ".component .version_command !.schema",
}

// vocabularies are sets of words that programs branch on. Of entries with a |, the first counts that a tree has: sets
// that a release keeps apart may be one set today.
var vocabularies = map[string]string{
	"action":     "promote rollback !update !encrypt",
	"code":       "current spread stuck gate",
	"event":      "failed expires well",
	"node-state": "up drifted",
	"outcome":    "applied noted",
	"phase":      "gated reverted",
	"reason":     "bad-signature gate !current | bad-signature gate",
	"role":       "viewer owner",
	"state":      "current waiting !gate",
	"verdict":    "good bad",
	"wait":       "spread asked !current | spread asked",
}

// reservedNames recognizes the names that no component can have.
const reservedNames = "identity upkeep before-sluice"

// doorKeys are what a door may serve, of the store and of a fleet in it. The door is asked for each, with each method.
var doorKeys = []string{
	"control/serial",
	"control/serial?wait=1s",
	"control/boxes.json",
	"control/system/hello/stable.json",
	"control/system/hello/stable.v2.json",
	"control/trust/1.json",
	"bootstrap/hello/1.0/hello.tar.zst",
	"status/boxes/box-1.json",
	"status/keys/box-1.json",
	"status/logs/box-1.age",
	"status/receipts/box-1.json",
	"status/receipts/news?wait=1s",
}
