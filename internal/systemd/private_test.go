package systemd

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/godbus/dbus/v5"
)

// encoded returns a message as godbus sends it.
func encoded(t testing.TB, order binary.ByteOrder, kind dbus.Type, member, body string) []byte {
	message := dbus.Message{Type: kind, Body: []any{body}, Headers: map[dbus.HeaderField]dbus.Variant{
		dbus.FieldPath:        dbus.MakeVariant(dbus.ObjectPath("/org/freedesktop/systemd1")),
		dbus.FieldInterface:   dbus.MakeVariant("org.freedesktop.systemd1.Manager"),
		dbus.FieldMember:      dbus.MakeVariant(member),
		dbus.FieldReplySerial: dbus.MakeVariant(uint32(1)),
		dbus.FieldSignature:   dbus.MakeVariant(dbus.SignatureOf(body)),
	}}
	var out bytes.Buffer
	if err := message.EncodeTo(&out, order); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// Messages are of every length, and arrive in pieces of any size.
func FuzzSignalFilter(f *testing.F) {
	for padding := range uint8(alignment) {
		f.Add(padding, uint16(padding)*5000, padding%2 == 0)
	}
	f.Fuzz(func(t *testing.T, padding uint8, repeats uint16, bigEndian bool) {
		order := map[bool]binary.ByteOrder{false: binary.LittleEndian, true: binary.BigEndian}[bigEndian]
		other, body := "UnitNew"+strings.Repeat("x", int(padding/2)), strings.Repeat("JobRemoved", int(repeats))
		lines := []byte("REJECTED EXTERNAL\r\nOK 0123\r\n")
		unwanted := encoded(t, order, dbus.TypeSignal, other, body)
		reply := encoded(t, order, dbus.TypeMethodReply, other, body)
		job := encoded(t, order, dbus.TypeSignal, "JobRemoved", other)
		sent := bytes.Join([][]byte{lines, unwanted, reply, unwanted, unwanted, job, unwanted}, nil)
		got, err := io.ReadAll(newSignalFilter(iotest.HalfReader(bytes.NewReader(sent))))
		if want := bytes.Join([][]byte{lines, reply, job}, nil); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes have passed, want %d: %v", len(got), len(want), err)
		}
	})
}

func FuzzSignalFilterWithAnyBytes(f *testing.F) {
	signal := encoded(f, binary.LittleEndian, dbus.TypeSignal, "UnitNew", "a")
	f.Add(signal[:fixedHeader+3])
	f.Add(append([]byte("l\x04"), bytes.Repeat([]byte{0xff}, fixedHeader)...))
	f.Fuzz(func(t *testing.T, sent []byte) {
		if got, _ := io.ReadAll(newSignalFilter(bytes.NewReader(sent))); len(got) > len(sent) {
			t.Errorf("%d bytes have passed of %d", len(got), len(sent))
		}
	})
}
