package console

import (
	"context"
	"encoding/json"
	"net/http"

	"sluice/internal/contract"
)

// boxLogs are what the services that failed on a box logged last.
type boxLogs struct {
	Text string `json:"text"`
	Why  string `json:"why,omitzero"` // there are none, or not all
}

// logsOf asks the command: logs are encrypted to the signing key, which the console itself never reads.
func (c *Console) logsOf(ctx context.Context, who visitor, label contract.Label) (boxLogs, error) {
	if !who.ReadsAllLogs() {
		return boxLogs{}, refuse(http.StatusForbidden, "The log of a box has all of its components, and this token is only "+
			"for some.")
	}
	reading, err := c.reading(ctx, who)
	if err == nil {
		_, err = reading.Box(label, who.Token)
	}
	if err != nil {
		return boxLogs{}, err
	}
	shown, err := c.look(ctx, who, []string{"why", "-json", "--", string(label)})
	logs := boxLogs{Why: shown.said}
	var rows []struct {
		Logs string `json:"logs"`
	}
	if json.Unmarshal([]byte(shown.text), &rows) == nil && len(rows) > 0 {
		logs.Text = rows[0].Logs
	}
	return logs, err
}
