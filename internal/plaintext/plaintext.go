// Package plaintext undoes what editors and shells do to a text file without showing it: byte-order marks, UTF-16, and
// the line ends of other systems. It is for files that people write or copy, never for signed bytes.
package plaintext

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// ByteOrderMark is what editors on Windows put in front of UTF-8.
const ByteOrderMark = "\ufeff"

// Clean returns a text as UTF-8 without a byte-order mark, with lines that end in LF. Each line keeps its number.
func Clean(data []byte) []byte {
	if order := utf16Order(data); order != nil {
		data = decodeUTF16(data, order)
	}
	data = bytes.TrimPrefix(data, []byte(ByteOrderMark))
	if !bytes.Contains(data, []byte("\r")) {
		return data
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
}

// IsUTF16 reports whether a text begins with the byte-order mark of UTF-16, as what Windows PowerShell redirects does.
func IsUTF16(data []byte) bool { return utf16Order(data) != nil }

func utf16Order(data []byte) binary.ByteOrder {
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		return binary.LittleEndian
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		return binary.BigEndian
	}
	return nil
}

func decodeUTF16(data []byte, order binary.ByteOrder) []byte {
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	text := string(utf16.Decode(units))
	if len(data)%2 != 0 { // it is cut, which must not go unnoticed
		text += "\ufffd"
	}
	return []byte(text)
}
