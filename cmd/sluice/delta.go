package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"

	"github.com/dustin/go-humanize"
	"github.com/peterbourgon/ff/v3/ffcli"
	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/refdiff"
	"sluice/internal/ui/screen"
)

func delta() *ffcli.Command {
	return &ffcli.Command{Name: "delta", ShortHelp: "make and use small differences between two builds of a program",
		ShortUsage: "sluice delta make|apply|info", Subcommands: []*ffcli.Command{deltaMake(), deltaApply(), deltaInfo()}}
}

// two is program.Operand for two files and the one to write.
func two(usage string, out *string,
	do func(ctx context.Context, a, b string) error) func(context.Context, []string) error {
	return func(ctx context.Context, files []string) error {
		if len(files) != 2 || *out == "" {
			return outcome.Usage("give two files, and the one to write: %s", usage)
		}
		for _, needed := range files {
			if same(needed, *out) {
				return outcome.Usage("the result would replace %q, which it is made of: give another name with -o", needed)
			}
		}
		return do(ctx, files[0], files[1])
	}
}

// readForDelta reads a file whole. It refuses one that is too large before that fills the memory.
func readForDelta(name string) ([]byte, error) {
	if st, err := os.Stat(name); err == nil {
		if err := refdiff.CheckSize(st.Size()); err != nil {
			return nil, fmt.Errorf("%q is too large: %w", name, err)
		}
	}
	return durable.ReadNamed(name, refdiff.MaxInput)
}

func deltaMake() *ffcli.Command {
	set := flag.NewFlagSet("sluice delta make", flag.ContinueOnError)
	out := set.String("o", "", "`file` to write")
	var report output
	report.jsonFlag(set)
	const usage = "sluice delta make OLD NEW -o DELTA"
	return &ffcli.Command{Name: "make", ShortHelp: "make a delta between two files", ShortUsage: usage, FlagSet: set,
		Exec: two(usage, out, func(ctx context.Context, old, new string) error {
			signal.Reset(unix.SIGINT, unix.SIGTERM) // a ^C ends it at once: what takes long here writes nothing
			from, err := readForDelta(old)
			if err != nil {
				return err
			}
			to, err := readForDelta(new)
			if err != nil {
				return err
			}
			made, err := refdiff.Make(from, to)
			if err != nil {
				return err
			}
			if err := whole(ctx, *out, 0o644, all(made)); err != nil {
				return err
			}
			report.say("%s: %s, for a file of %s\n", *out, humanize.IBytes(uint64(len(made))),
				humanize.IBytes(uint64(len(to))))
			head, err := refdiff.ReadHead(bytes.NewReader(made))
			if err != nil {
				return err
			}
			return report.result(deltaDocument(head, int64(len(made))))
		})}
}

func same(a, b string) bool {
	one, err := os.Stat(a)
	other, missing := os.Stat(b)
	return err == nil && missing == nil && os.SameFile(one, other)
}

func deltaApply() *ffcli.Command {
	set := flag.NewFlagSet("sluice delta apply", flag.ContinueOnError)
	out := set.String("o", "", "`file` to write")
	var report output
	report.jsonFlag(set)
	const usage = "sluice delta apply OLD DELTA -o NEW"
	return &ffcli.Command{Name: "apply", ShortHelp: "make the new file of the old one", ShortUsage: usage, FlagSet: set,
		Exec: two(usage, out, func(ctx context.Context, old, delta string) error {
			d, size, head, err := openDelta(delta)
			if err != nil {
				if first, _, _, err := openDelta(old); err == nil {
					first.Close()
					return outcome.Usage("%q is the delta, which comes second: %s", old, usage)
				}
				return err
			}
			defer d.Close()
			from, err := os.Open(old)
			if err != nil {
				return err
			}
			defer from.Close()
			sum := sha256.New()
			if _, err := io.Copy(sum, from); err != nil {
				return err
			}
			if [sha256.Size]byte(sum.Sum(nil)) != head.Old {
				return fmt.Errorf("%q is for another file than %q: for one with the digest %s", delta, old,
					hex.EncodeToString(head.Old[:]))
			}
			st, err := from.Stat()
			if err != nil {
				return err
			}
			err = whole(ctx, *out, st.Mode().Perm(), func(w io.Writer) error {
				if err := refdiff.Apply(from, d, size, w); err != nil {
					return fmt.Errorf("using %q: %w", delta, err)
				}
				return nil
			})
			if err != nil {
				return err
			}
			return report.result(deltaDocument(head, size))
		})}
}

func deltaDocument(head *refdiff.Head, size int64) any {
	return map[string]any{"schema": contract.One, "size": size,
		"old_sha256": hex.EncodeToString(head.Old[:]), "old_size": head.OldSize,
		"new_sha256": hex.EncodeToString(head.New[:]), "new_size": head.NewSize}
}

func openDelta(path string) (*os.File, int64, *refdiff.Head, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, nil, err
	}
	st, err := f.Stat()
	if err != nil {
		return nil, 0, nil, errors.Join(err, f.Close())
	}
	head, err := refdiff.ReadHead(f)
	if err == nil && head.Length() > st.Size() {
		err = errors.New("the end of the delta is missing: make it again, or copy it again")
	}
	if err != nil {
		return nil, 0, nil, errors.Join(fmt.Errorf("%q: %w", path, err), f.Close())
	}
	return f, st.Size(), head, nil
}

func deltaInfo() *ffcli.Command {
	set := flag.NewFlagSet("sluice delta info", flag.ContinueOnError)
	var report output
	report.jsonFlag(set)
	return &ffcli.Command{Name: "info", ShortHelp: "show what a delta is for, and what its bytes are",
		ShortUsage: "sluice delta info DELTA", FlagSet: set,
		Exec: program.Operand("give one delta: sluice delta info DELTA", func(_ context.Context, path string) error {
			f, size, head, err := openDelta(path)
			if err != nil {
				return err
			}
			defer f.Close()
			if report.json {
				return report.result(deltaDocument(head, size))
			}
			p := screen.On(os.Stdout)
			p.Item("old", "%s  %d bytes", hex.EncodeToString(head.Old[:]), head.OldSize)
			p.Item("new", "%s  %d bytes", hex.EncodeToString(head.New[:]), head.NewSize)
			parts, files := head.Parts(), 1
			for at := head.Length(); at < size; at += head.Length() { // that of a bundle has one for each file
				if head, err = refdiff.ReadHead(io.NewSectionReader(f, at, size-at)); err != nil {
					return fmt.Errorf("%q: %w", path, err)
				}
				for i, part := range head.Parts() {
					parts[i].Size += part.Size
				}
				files++
			}
			if files > 1 {
				p.Item("more", "%d other files: this is the delta of a bundle, whose manifest comes first", files-1)
			}
			p.Line(screen.Plain, "")
			t := screen.Table{Columns: []screen.Column{{Title: "BYTES"}, {Title: "FOR"}}}
			for _, part := range parts {
				t.Rows = append(t.Rows, screen.Row{Cells: []string{fmt.Sprint(part.Size), part.What}})
			}
			p.Table(t)
			return p.Print(os.Stdout)
		})}
}
