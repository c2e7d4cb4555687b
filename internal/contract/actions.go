package contract

// Actions of the audit.
const (
	ActionPromote  = "promote"
	ActionRollback = "rollback"
)
