package resp

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

func TestMessageWaitsForEndOfExport(t *testing.T) {
	r := start(t, true, Limits{})
	writer := r.Session(t, commandtest.AWriteSecret)
	value := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for key := range 256 { // The file exceeds the socket's buffers.
		r.Do(t, writer, "SET", fmt.Sprint(key), string(value))
	}
	c := r.dial(t)
	c.say("AUTH "+commandtest.AWriteSecret+"\r\nHELLO 3\r\nSUBSCRIBE c\r\nECHO ready\r\n", 0)
	for c.say("", 1) != "ready\r\n" {
	}
	size, err := strconv.Atoi(strings.Trim(c.say("SYNC\r\n", 1), "$\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	r.Do(t, writer, "PUBLISH", "c", "m")
	if _, err := c.r.Discard(size); err != nil {
		t.Fatal(err)
	}
	if next, _ := c.r.Peek(4); string(next) != ">3\r\n" {
		t.Errorf("the file is followed by %q", next)
	}
}
