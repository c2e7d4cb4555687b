package durable

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// HighestNumber returns the highest N of the files N.json in a folder; 0 if there is none, or no folder. Boxes and
// operators keep their trust documents like that.
func HighestNumber(folder string) (int, error) {
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	highest := 0
	for _, e := range entries {
		if stem, ok := strings.CutSuffix(e.Name(), ".json"); ok {
			if n, err := strconv.Atoi(stem); err == nil {
				highest = max(highest, n)
			}
		}
	}
	return highest, nil
}
