package console

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
)

// This file answers what the command asks for on a user's machine: docs/contracts.md has the protocol.

// order runs a command, if the command says that the user may.
func (c *Console) order(w http.ResponseWriter, r *http.Request, who visitor) error {
	var o consoleapi.Order
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOrder))
	if err != nil || contract.DecodeLenient(data, &o) != nil {
		return refuse(http.StatusBadRequest, "this is no command")
	}
	id, err := c.run(r.Context(), who, o)
	if err != nil {
		return err
	}
	answer(w, http.StatusCreated, consoleapi.Answer{ID: id})
	return nil
}

// job returns somebody's job.
func (c *Console) job(r *http.Request, who visitor) (*job, error) {
	j := c.ownJob(who, cmp.Or(r.PathValue("id"), r.URL.Query().Get("id")))
	if j == nil || j.change != nil {
		return nil, refuse(http.StatusNotFound, "this command is not known any more: it has ended long ago, or the console "+
			"was restarted. 'History' shows whether it has promoted something")
	}
	return j, nil
}

// output sends what a job has written from a place on, for as long as a proxy may like it (consoleapi.PollTime).
func (c *Console) output(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	at, err := strconv.ParseInt(cmp.Or(r.FormValue("from"), "0"), 10, 64)
	if err != nil {
		return refuse(http.StatusBadRequest, "from must be a number")
	}
	j.out.follow(at)
	ctx, cancel := context.WithTimeout(r.Context(), consoleapi.PollTime)
	defer cancel()
	control := http.NewResponseController(w)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a proxy must not wait for more
	// The next request says how far the caller has come. So this one ends before there is no more room.
	for end := at + keepOutput/2; at < end && ctx.Err() == nil; {
		data, over, lost, changed := j.out.from(at)
		if lost {
			return refuse(http.StatusGone, "some of the output is lost: this caller was away for too long")
		}
		if err := control.SetWriteDeadline(time.Now().Add(consoleapi.PollTime)); err != nil {
			return err
		}
		if _, err := w.Write(data); err != nil || control.Flush() != nil {
			return nil // the caller has gone, and may come back
		}
		at += int64(len(data))
		if len(data) > 0 {
			continue
		}
		if over {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// input hands a job what somebody types or pipes, from a place on in all of that. With end=1 there is no more.
func (c *Console) input(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	at, err := strconv.ParseInt(r.FormValue("at"), 10, 64)
	if err != nil {
		return refuse(http.StatusBadRequest, "at must be a number")
	}
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, consoleapi.MaxInput))
	if err != nil {
		return refuse(http.StatusBadRequest, "this is too much at once")
	}
	j.typing.Lock()
	defer j.typing.Unlock()
	again := j.typed - at // bytes of a request whose answer was lost
	if again < 0 {
		return refuse(http.StatusBadRequest, "what was typed before is missing")
	}
	n, err := j.in.Write(data[min(again, int64(len(data))):])
	j.typed += int64(n)
	if err == nil && r.FormValue("end") != "" {
		_ = j.in.Close()
	} // otherwise it has ended, or wants no more
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// stop asks a job to end.
func (c *Console) stop(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	j.cancel(nil)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
