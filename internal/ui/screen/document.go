package screen

// A Document is what a page says, before it is laid out for a window.
type Document []Block

// A Block is a part of a document.
type Block struct {
	Kind  BlockKind
	Tone  Tone
	Name  string // of an item
	Text  string
	Table *Table
}

// A BlockKind says which members of a block are set.
type BlockKind string

const (
	lineBlock     BlockKind = "line"
	itemBlock     BlockKind = "item"
	verbatimBlock BlockKind = "verbatim" // it keeps its lines
	headingBlock  BlockKind = "heading"
	summaryBlock  BlockKind = "summary"
	tableBlock    BlockKind = "table"
)

// A Chart shows how many of some things there were, one upon the other, over time.
type Chart struct {
	Layers []Layer
}

// A Layer is one kind of them. All have the same moments.
type Layer struct {
	Text string
	Past []int
}

// Heading adds a title for what follows. A terminal has none: what stands there is short.
func (p *Page) Heading(text string) { p.add(Block{Kind: headingBlock, Text: text}) }

// Summary adds a heading that says how things are, by its text and its tone.
func (p *Page) Summary(tone Tone, text string) {
	p.add(Block{Kind: summaryBlock, Tone: tone, Text: text})
}

func (p *Page) add(block Block) { p.Document = append(p.Document, block) }
