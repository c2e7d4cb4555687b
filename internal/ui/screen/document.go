package screen

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"sluice/internal/phrase"
)

// A Document is what a page says, before it is laid out for a window. A console gets it as JSON.
type Document []Block

// A Block is a part of a document.
type Block struct {
	Kind  BlockKind
	Tone  Tone   `json:",omitzero"`
	Name  string `json:",omitzero"` // of an item
	Text  string `json:",omitzero"`
	Table *Table `json:",omitzero"`
	Link  string `json:",omitzero"`
	Do    []Do   `json:",omitzero"`
}

// A BlockKind says which members of a block are set.
type BlockKind string

const (
	lineBlock     BlockKind = "line"
	itemBlock     BlockKind = "item"
	verbatimBlock BlockKind = "verbatim" // it keeps its lines
	headingBlock  BlockKind = "heading"
	summaryBlock  BlockKind = "summary"
	linkBlock     BlockKind = "link"
	tableBlock    BlockKind = "table"
	buttonsBlock  BlockKind = "buttons"
)

// Check returns an error if a document that was decoded can't be laid out.
func (d Document) Check() error {
	for _, block := range d {
		buttons := block.Do
		if block.Table != nil {
			for _, row := range block.Table.Rows {
				if len(row.Cells) < len(block.Table.Columns) || !row.Chart.even() {
					return errors.New("a row does not fit its table")
				}
				buttons = slices.Concat(buttons, row.Do)
			}
		}
		if slices.ContainsFunc(buttons, func(do Do) bool { return len(do.Args) == 0 }) {
			return errors.New("a button has no command")
		}
	}
	return nil
}

// Summary returns the text of Page.Summary, if the page had one.
func (d Document) Summary() string {
	for _, block := range d {
		if block.Kind == summaryBlock {
			return phrase.Plain(block.Text)
		}
	}
	return ""
}

// A Do is a command that a browser offers as a button.
type Do struct {
	Text string
	Args []string // of the command
	Edit bool     // somebody types the rest of the last argument
	Now  string   // what stands there now
}

// A Chart shows how many of some things there were, one upon the other, over time.
type Chart struct{ Layers []Layer }

// even reports whether all layers have the same moments.
func (c *Chart) even() bool {
	return c == nil || !slices.ContainsFunc(c.Layers, func(l Layer) bool { return len(l.Past) != len(c.Layers[0].Past) })
}

// A Layer is one kind of them. All have the same moments.
type Layer struct {
	Text, Link string
	Past       []int
}

// Ask returns the link to what a verb shows.
func Ask(verb string, operands ...string) string {
	if len(operands) == 0 {
		return verb
	}
	return verb + "?of=" + url.QueryEscape(strings.Join(operands, " "))
}

// Heading adds a title for what follows. A terminal has none: what stands there is short.
func (p *Page) Heading(text string) { p.add(Block{Kind: headingBlock, Text: text}) }

// Summary adds a heading that says how things are, by its text and its tone.
func (p *Page) Summary(tone Tone, text string) {
	p.add(Block{Kind: summaryBlock, Tone: tone, Text: text})
}

// Lead adds a text that leads somewhere. A terminal has no use for it.
func (p *Page) Lead(to, text string) { p.add(Block{Kind: linkBlock, Link: to, Text: text}) }

// Do offers commands, where there are buttons.
func (p *Page) Do(all ...Do) {
	if len(all) > 0 {
		p.add(Block{Kind: buttonsBlock, Do: all})
	}
}

func (p *Page) add(block Block) { p.Document = append(p.Document, block) }
