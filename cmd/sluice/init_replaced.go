package main

import (
	"fmt"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/store"
)

// showReplaced ends `sluice init` on a machine whose enrolment key was replaced. It hands out no file that enrolls no
// box, and writes none over the new one.
func (f *initFlags) showReplaced(s store.Store, result verb.InitResult) error {
	if f.copyTo != "" {
		return fmt.Errorf("%q is not written: %w", f.copyTo, profile.ErrEnrolmentReplaced)
	}
	program.Eprintf("warning: %s.\n", profile.ErrEnrolmentReplaced)
	f.say("All else is up to date with %s.\n", s)
	return f.result(initDocument(s, result.Home.File(), result))
}

func initDocument(s store.Store, file string, result verb.InitResult) map[string]any {
	return map[string]any{"schema": contract.One, "store": s.String(), "deployment_file": file,
		"key_file": result.KeyFile, "recovery_file": result.RecoveryFile,
		"can_enroll": result.HasPipeline && !result.Replaced}
}
