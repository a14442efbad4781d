package writestream

import (
	"bufio"
	"bytes"
	"slices"
	"testing"
)

func frame(h Header) []byte {
	b := make([]byte, HeaderBytes+h.ReplyBytes+h.NoteBytes)
	h.Put(b)
	return b
}

func TestProgress(t *testing.T) {
	two := frame(Header{Replies: 2, ReplyBytes: 10})
	for _, c := range []struct {
		name    string
		input   []byte
		replies int
		want    Progress
	}{
		{"one frame", two, 2, Complete},
		{"two frames", slices.Concat(two, two), 4, Complete},
		{"missing frame", two, 3, Pending},
		{"part of a header", two[:HeaderBytes-1], 2, Pending},
		{"part of the replies", two[:len(two)-1], 2, Pending},
		{"refusal", slices.Concat(two, frame(Header{NoteBytes: 5})), 3, MayWait},
		{"large replies", frame(Header{Replies: 1, ReplyBytes: smallBytes})[:smallBytes], 1, MayWait},
		{"no room for the next header", frame(Header{Replies: 1, ReplyBytes: smallBytes - HeaderBytes}), 2, MayWait},
		{"error", bytes.Repeat([]byte("-"), HeaderBytes), 1, MayWait},
	} {
		if got := progressOf(c.input, c.replies); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestBothEncodingsOfACommandAgree(t *testing.T) {
	args := [][]byte{[]byte("SET"), {}, []byte("a\r\nb")}
	const want = "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\na\r\nb\r\n"
	var written bytes.Buffer
	w := bufio.NewWriter(&written)
	writeCommand(w, args)
	appended, fits := appendCommand(make([]byte, 0, smallBytes), args)
	if err := w.Flush(); err != nil || !fits || written.String() != want || string(appended) != want {
		t.Errorf("got %q and %q", written.String(), appended)
	}
}

func FuzzParseHeader(f *testing.F) {
	f.Add(frame(Header{Replies: 1, ReplyBytes: 5, NoteBytes: 2, Index: 3, Epoch: 4, Took: 6, ScriptCommands: 7, ScriptInBytes: 8, ScriptOutBytes: 9}))
	f.Add([]byte("-ERR\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		progressOf(b, 3)
		h, err := ParseHeader(b)
		if err != nil {
			return
		}
		again := make([]byte, HeaderBytes)
		h.Put(again)
		if !bytes.Equal(again, b[:HeaderBytes]) {
			t.Errorf("%x became %x", b[:HeaderBytes], again)
		}
	})
}

func FuzzParseCallHeader(f *testing.F) {
	f.Add(callHeader(Settings{DB: 3, Proto: 2})[1])
	f.Fuzz(func(t *testing.T, b []byte) {
		settings, err := ParseCallHeader([][]byte{[]byte(callCommand), b})
		if err != nil {
			return
		}
		again, err := ParseCallHeader(callHeader(*settings))
		if err != nil || !again.equal(*settings) {
			t.Errorf("%+v became %+v: %v", settings, again, err)
		}
	})
}
