package draft

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"unicode/utf8"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// A record says what From has generated last time. It is the base of the next merge, and lies in the user's folder.
type record struct {
	Format  int      `json:"format"`
	Guesses []string `json:"guesses,omitempty" max:"maxDrafted"` // which need not be said again
	Files   listing  `json:"files" max:"maxDrafted"`
	// Pending is there while an update is under way: the files that it is about to change.
	Pending map[string]change `json:"pending,omitempty" max:"maxDrafted"`
	// Warnings are those of that update. If it is interrupted, nobody has read them.
	Warnings []string `json:"warnings,omitempty" max:"maxDrafted"`
}

// A listing has files and links, by their paths.
type listing map[string]entry

// An entry describes a file or a link. The zero value is one that is absent.
type entry struct {
	SHA256     contract.Digest `json:"sha256,omitempty"`
	Link       string          `json:"link,omitempty"`
	Executable bool            `json:"executable,omitempty"` // git keeps no more of a mode
	// Text is that of a file that people edit.
	Text string `json:"text,omitempty" max:"maxDraftedText"`
	// Unknown says that nobody knows what was generated there: it is of a folder that had no record, or no regular file.
	Unknown bool `json:"unknown,omitempty"`
}

// A change tells whether an interrupted update has reached a file.
type change struct {
	Result    entry `json:"result"`    // what the file is then
	Generated entry `json:"generated"` // and its entry in the record
}

const (
	recordFile   = bundle.DraftPrefix + "/record.json"
	recordFormat = 1
	maxRecord    = 64 << 20  // bytes: room for MaxFiles twice, and the texts
	maxText      = 512 << 10 // bytes of a file that is merged by line
	maxTexts     = 4 << 20   // bytes of all of those

	// platformsFolder has trees that nobody edits. It is replaced whole, and not recorded.
	platformsFolder = "platforms.d"
)

func (e entry) absent() bool { return e == entry{} }

func (e entry) sameContent(other entry) bool {
	return e.SHA256 == other.SHA256 && e.Link == other.Link && e.Unknown == other.Unknown
}

func (e entry) hasText() bool { return e.SHA256 == contract.Sum([]byte(e.Text)) }

// readRecord returns the record of a folder. Without one, the error is fs.ErrNotExist.
func readRecord(dir string) (record, error) {
	var r record
	name := filepath.Join(dir, recordFile)
	data, err := durable.ReadFile(name, maxRecord)
	if err != nil {
		return r, err
	}
	if r, err = decodeRecord(data); err != nil {
		return r, outcome.Usage("%q can't be read: %w. Put back an earlier one, or remove it: then your units and "+
			"settings stay as they are", name, err)
	}
	return r, nil
}

func decodeRecord(data []byte) (r record, _ error) {
	if err := contract.DecodeLenient(data, &r); err != nil {
		return r, err
	}
	if r.Format != recordFormat || r.Files == nil {
		return r, errors.New("it is not in the format of this Sluice")
	}
	return r, nil
}

func (r record) write(disk *durable.Disk, dir string) error {
	var data bytes.Buffer
	encoder := json.NewEncoder(&data)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", " ")
	r.Format = recordFormat
	name := filepath.Join(dir, recordFile)
	if err := errors.Join(encoder.Encode(r), os.MkdirAll(filepath.Dir(name), 0o755)); err != nil {
		return err
	}
	if old, err := durable.ReadFile(name, maxRecord); err == nil && bytes.Equal(old, data.Bytes()) {
		return nil
	}
	return disk.WriteFile(name, data.Bytes(), 0o644)
}

// settle takes note of how far an interrupted update has come in a folder that has these files.
func (r *record) settle(files listing) {
	for rel, change := range r.Pending {
		if files[rel].sameContent(change.Result) {
			r.Files[rel] = change.Generated
		}
	}
	maps.DeleteFunc(r.Files, func(_ string, e entry) bool { return e.absent() })
	r.Pending = nil
}

// list describes the files of a folder. It follows no link.
func list(ctx context.Context, dir string) (listing, error) {
	files := listing{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case rel == platformsFolder || bundle.IsBookkeeping(rel):
			if e.IsDir() {
				return fs.SkipDir
			}
		case !e.IsDir():
			files[rel], err = describe(filepath.Join(dir, rel))
		}
		return err
	})
	return files, err
}

func describe(name string) (e entry, _ error) {
	info, err := os.Lstat(name)
	if err != nil {
		return e, err
	}
	if info.Mode().Type() == fs.ModeSymlink {
		e.Link, err = os.Readlink(name)
		return e, err
	}
	if !info.Mode().IsRegular() {
		return entry{Unknown: true}, nil
	}
	file, err := durable.Open(name)
	if err != nil {
		return e, err
	}
	defer file.Close()
	e.Executable = info.Mode()&0o100 != 0
	e.SHA256, _, err = contract.SumOf(file)
	return e, err
}

// settingFile matches what configures a service: beside the folders for that, the usual names near the top.
var settingFile = regexp.MustCompile(`^(units|sysusers\.d|tmpfiles\.d|etc|conf|config)/|` +
	`^([^/]+/)?[^/]+\.(conf|conf\.py|cfg|cnf|ini|toml|ya?ml|properties|xml|hcl|env)$|^(config|settings|manifest)\.json$`)

// generated returns the record of a draft.
func (d *draft) generated(ctx context.Context) (record, error) {
	files, err := list(ctx, d.dir)
	if err != nil {
		return record{}, err
	}
	paths := slices.Sorted(maps.Keys(files))
	// What Sluice itself reads comes first, for there is not room for any amount.
	first := slices.DeleteFunc(slices.Clone(paths), contract.MayLink)
	room := maxTexts
	for _, rel := range append(first, paths...) {
		e := files[rel]
		if e.Text != "" || e.Link != "" || !settingFile.MatchString(rel) && path.Dir(rel) != "bin" {
			continue
		}
		if text, isText := readText(filepath.Join(d.dir, rel)); isText && len(text) <= room {
			e.Text = text
			files[rel] = e
			room -= len(text)
		}
	}
	return record{Files: files, Guesses: d.said}, nil
}

// readText returns a file that can be merged by line.
func readText(name string) (text string, isText bool) {
	data, err := durable.ReadFile(name, maxText)
	return string(data), err == nil && utf8.Valid(data) && !bytes.Contains(data, []byte{0})
}

// Finished returns an error if an update of a folder was interrupted, so that it may have files of two releases.
func Finished(dir string) error {
	if r, err := readRecord(dir); err == nil && len(r.Pending) > 0 {
		return outcome.Guide("%q has files of two releases, because 'sluice bundle -from' was interrupted: run that again",
			dir)
	}
	return nil
}
