package main

import (
	"context"

	"sluice/internal/box/doorsetup"
	"sluice/internal/operator/verb"
)

// planLocalDoor checks that this machine can run the door of a request. files is the folder for its certificate.
func planLocalDoor(ctx context.Context, request verb.Init) (_ localDoor, files string, _ error) {
	served, fleet := verb.SplitFleet(request.Store)
	door := doorsetup.Request{Store: served, Fleet: fleet, Host: string(request.Door.Host), Port: request.Door.Port}
	plan, err := door.Plan(ctx)
	if err != nil {
		return nil, "", err
	}
	return plan, doorsetup.Folder, nil
}
