package script

import (
	"errors"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// slicedHost stops a script after left time slices.
type slicedHost struct {
	Host
	left int
}

func (h *slicedHost) Goes(time.Duration) error {
	if h.left--; h.left == 0 {
		return errStopped
	}
	return nil
}

// A script yields more than once per time slice, so other clients wait for less than a slice.
func TestScriptsYieldWithinASlice(t *testing.T) {
	const slices = 100
	yields := 0
	e := NewEngine(memoryTest, func() { yields++ })
	err := e.Run(&Execution{Script: compile(t, "while true do end"), Host: &slicedHost{left: slices}, Out: family.NewReply(0)})
	if !errors.Is(err, errStopped) || yields <= slices {
		t.Errorf("%d yields in %d slices, %v", yields, slices, err)
	}
}
