package search

import (
	"math"
	"strconv"
	"strings"
)

// Args reads a command's arguments from left to right. Its methods call Abort if an argument is missing or invalid. Their parameter
// option is the name that the error gives to the argument.
type Args struct{ Rest [][]byte }

// More reports whether an argument is left.
func (a *Args) More() bool { return len(a.Rest) > 0 }

// Accept skips the next argument if it is the keyword, in any case.
func (a *Args) Accept(keyword string) bool {
	if !a.More() || len(a.Rest[0]) != len(keyword) || !strings.EqualFold(string(a.Rest[0]), keyword) {
		return false
	}
	a.Rest = a.Rest[1:]
	return true
}

// Bytes returns the next argument, without copying it.
func (a *Args) Bytes(option string) []byte { return a.take(option, 1)[0] }

// textBytesMax bounds the arguments that are copied without a charge to the memory budget.
const textBytesMax = 128 << 10

// Text returns a copy of the next argument.
func (a *Args) Text(option string) string {
	text := a.Bytes(option)
	if len(text) > textBytesMax {
		abortArgument(option, "an argument is limited to "+strconv.Itoa(textBytesMax)+" bytes")
	}
	return string(text)
}

// Int returns the next argument, which must be an integer from low to high.
func (a *Args) Int(option string, low, high int) int {
	n, err := strconv.Atoi(a.Text(option))
	if err != nil {
		abortArgument(option, wrongType)
	}
	if n < low || n > high {
		abortArgument(option, "Value is outside acceptable bounds: it must be from "+strconv.Itoa(low)+" to "+strconv.Itoa(high))
	}
	return n
}

// Float returns the next argument, which must be a number. It may be infinite.
func (a *Args) Float(option string) float64 {
	f, err := strconv.ParseFloat(a.Text(option), 64)
	if err != nil || math.IsNaN(f) {
		abortArgument(option, wrongType)
	}
	return f
}

// List reads a count of at most countMax, and returns that many arguments.
func (a *Args) List(option string, countMax int) [][]byte {
	return a.take(option, a.Int(option, 0, countMax))
}

func (a *Args) take(option string, n int) [][]byte {
	if n > len(a.Rest) {
		abortArgument(option, "Expected an argument, but none provided")
	}
	list := a.Rest[:n:n]
	a.Rest = a.Rest[n:]
	return list
}

const wrongType = "Could not convert argument to expected type"

func abortArgument(option, problem string) {
	Abort(Errorf("Bad arguments for %s: %s", option, problem))
}
