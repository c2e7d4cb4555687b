package contract

// What a box knows of its probes after the soak. Both records are files of their own, which no release before them
// opens.

// maxProbeText is how many bytes of a probe, and of its error, are told: a report of all probes must fit a record.
const maxProbeText = 256

// Name returns what a probe is called in a ProbeReport, and after ProbeRef.
func (p Probe) Name() string { return clipTo(maxProbeText, p.String()) }

// ClipProbeError makes one short line of why a probe has failed.
func ClipProbeError(text string) string { return clipTo(maxProbeText, text) }

// A ProbeState says what the prober makes of a probe.
type ProbeState string

// The states of a probe.
const (
	ProbeWaiting ProbeState = "waiting" // it has not been asked yet, or its service is starting
	ProbePassing ProbeState = "passing" // it has passed, and has not failed often enough since
	ProbeFailing ProbeState = "failing" // it fails again and again, although its service runs
	ProbeExcused ProbeState = "excused" // it has failed since before the roll
	ProbeIdle    ProbeState = "idle"    // its service does not run: it sleeps, is turned off, or has failed
)

// A ProbeReport is what the prober has found for a component in this boot. Root relies on none of it.
type ProbeReport struct {
	Schema   Step          `json:"schema"`
	Applied  Time          `json:"applied"`                // when the build was applied whose probes these are
	UptimeMS int64         `json:"uptime_ms"`              // when it was written, by the monotonic clock
	Probes   []ProbeStatus `json:"probes" max:"maxListed"` // those that are watched, in the order of the manifest
}

// A ProbeStatus is what is known of one probe.
type ProbeStatus struct {
	Probe          string     `json:"probe"`
	State          ProbeState `json:"state"`
	Since          Time       `json:"since"`                     // in this state
	Text           string     `json:"text,omitzero"`             // why it is failing
	Failures       int        `json:"failures,omitzero"`         // in a row
	PassedAt       Time       `json:"passed_at,omitzero"`        // when it last passed
	PassedUptimeMS int64      `json:"passed_uptime_ms,omitzero"` // the same by the monotonic clock
}

// Excused names the probes of a build that failed before its roll, too, and have not passed since.
type Excused struct {
	Schema Step `json:"schema"`
	Build
	Probes []string `json:"excused" max:"maxListed"`
}

func (ProbeReport) record() {}
func (Excused) record()     {}
