package layout

// A PipelineStep is a program that a path unit starts for a component, when its marker is raised.
type PipelineStep struct {
	Name   string
	Marker Place
}

// Steps has all of them.
var Steps = []PipelineStep{{"verify", Fetched}, {"stage", Requested}, {"apply", Staged}, {"repair", LookMark}}

// PathUnit returns the unit that watches the marker. Without a component, this and the next two return the template.
func (s PipelineStep) PathUnit(component string) string {
	return "sluice-" + s.Name + "@" + component + ".path"
}

// Service returns the unit that runs the program.
func (s PipelineStep) Service(component string) string {
	return "sluice-" + s.Name + "@" + component + ".service"
}

// Backoff returns the unit that delays the next start after a failure.
func (s PipelineStep) Backoff(component string) string {
	return "sluice-" + s.Name + "-backoff@" + component + ".service"
}
