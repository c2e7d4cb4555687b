package container

import (
	"errors"
	"path"
	"strings"
)

// maxLinks is how many symbolic links one path may lead through, as in Linux.
const maxLinks = 40

// Resolve follows the links of a path as a process would whose root is the image: nothing leads above that. It returns
// a relative path. readLink says what a link has in it; for anything else, and for what is not there, it says "".
func Resolve(name string, readLink func(name string) string) (string, error) {
	resolved, rest := ".", name
	for links := 0; rest != ""; {
		var element string
		element, rest, _ = strings.Cut(rest, "/")
		next := path.Join(resolved, element)
		if next == ".." {
			continue
		}
		target := ""
		if next != resolved && element != ".." {
			target = readLink(next)
		}
		if target == "" {
			resolved = next
		} else {
			if path.IsAbs(target) {
				resolved = "."
			}
			rest = target + "/" + rest
			links++
		}
		if links > maxLinks || len(resolved) > MaxPath {
			return "", errors.New("its path is too long, or its links go in a circle")
		}
	}
	return resolved, nil
}
