package family

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
)

// Keys says which arguments of a command are keys, and what is done with them. A run locks these keys and no others, and clients are told
// the same by COMMAND.
type Keys struct {
	// First, Last and Step are as in COMMAND INFO: positions count from the name at 0, a negative Last from the end, First 0 is no key.
	First, Last, Step int
	// Uses are Redis' key specifications.
	Uses []KeyUse
	// NotKey says that they are names of something else, which clusters find the node by.
	NotKey bool
	// Find, where the keys aren't a plain range, appends their positions to dst. It is called after the arity gate, and returns dst unchanged
	// for arguments that make no sense.
	Find func(args [][]byte, dst []int) []int
}

// KeyUse is where some of a command's keys are, and what is done with them.
type KeyUse struct {
	Flags   []string // Redis' words for the use
	Unknown bool
	Word    string // behind which they begin, if it comes at From or later; else they begin at From
	From    int
	Number  bool // they stand behind their number, which is there
	Last    int  // from the first key on, or negative from the end
	Step    int
	Limit   int // above 1: they are the first part of so many
}

// At reads where the keys are and what is done with them: "1 OW update; 2..-1 RO access". Each place has Redis' words for the use behind
// it, and is
//
//	2         the argument
//	2..5      it and those up to another, negative from the end; 2..-1%2 has every other one, 2..-1/2 the first half
//	2#        the keys behind their number, which is there; 2%2# has a value behind each
//	STORE>6   the argument behind a word that comes at 6 or later, and so on as above
//	?         nobody can say
//
// Where a word or nobody tells the place, FoundBy must name a function that finds the keys. At panics where the text makes no sense: the
// table is a constant of the program.
func At(text string) (k Keys) {
	numbered := false
	for part := range strings.SplitSeq(text, "; ") {
		words := strings.Fields(part)
		u := KeyUse{Step: 1, Flags: words[1:]}
		if err := u.place(words[0]); err != nil {
			panic("family: keys at " + text + ": " + err.Error())
		}
		k.Uses = append(k.Uses, u)
		numbered = numbered || u.Number
		if u.Unknown || u.Word != "" || u.Number {
			continue
		}
		if k.First == 0 {
			k.First = u.From
		}
		if k.Last, k.Step = u.Last, u.Step; u.Last >= 0 {
			k.Last += u.From
		}
	}
	if k.NotKey = slices.Equal(k.Uses[0].Flags, []string{"not_key"}); numbered {
		k.Find = k.numbered
	}
	return k
}

// FoundBy has a function find the keys.
func (k Keys) FoundBy(find func(args [][]byte, dst []int) []int) Keys {
	k.Find = find
	return k
}

// numbered finds the keys of a command that is told the number of some. If there aren't as many, it has none.
func (k Keys) numbered(args [][]byte, dst []int) []int {
	all := dst
	for i := range k.Uses {
		n := len(all)
		if all = k.Uses[i].Positions(args, all); len(all) == n {
			return dst
		}
	}
	return all
}

// Any reports whether a command may have keys.
func (k *Keys) Any() bool { return k.First > 0 || k.Find != nil }

// Positions appends the positions of the keys among args to dst.
func (k *Keys) Positions(args [][]byte, dst []int) []int {
	if k.Find != nil {
		return k.Find(args, dst)
	}
	if k.First <= 0 {
		return dst
	}
	last := k.Last
	if last < 0 {
		last += len(args)
	}
	for i := k.First; i <= min(last, len(args)-1); i += k.Step {
		dst = append(dst, i)
	}
	return dst
}

func (u *KeyUse) place(text string) (err error) {
	if u.Unknown = text == "?"; u.Unknown {
		return nil
	}
	if word, rest, ok := strings.Cut(text, ">"); ok {
		u.Word, text = word, rest
	}
	number := func(text string) int {
		n, bad := strconv.Atoi(text)
		if bad != nil {
			err = fmt.Errorf("%q is no number", text)
		}
		return n
	}
	text, u.Number = strings.CutSuffix(text, "#")
	if first, limit, ok := strings.Cut(text, "/"); ok {
		text, u.Limit = first, number(limit)
	}
	if first, step, ok := strings.Cut(text, "%"); ok {
		text, u.Step = first, number(step)
	}
	first, last, many := strings.Cut(text, "..")
	if u.From = number(first); many {
		if u.Last = number(last); u.Last > 0 {
			u.Last -= u.From
		}
	}
	return err
}

// Positions appends where the keys are among args; none if args make no sense.
func (u *KeyUse) Positions(args [][]byte, dst []int) []int {
	at := u.From
	if u.Word != "" {
		for at < len(args) && !is(args[at], u.Word) {
			at++
		}
		at++
	}
	if u.Unknown || at >= len(args) {
		return dst
	}
	if u.Number {
		return numberedKeys(args, at, u.Step, dst)
	}
	last := at + u.Last
	if u.Last < 0 {
		last = len(args) + u.Last
	}
	if u.Limit > 1 {
		last = at + (len(args)-at)/u.Limit - 1
	}
	for ; at <= min(last, len(args)-1); at += u.Step {
		dst = append(dst, at)
	}
	return dst
}

// numberedKeys finds the keys behind their number, which is in args[at]. Each key has step arguments.
func numberedKeys(args [][]byte, at, step int, dst []int) []int {
	n, ok := datatype.ParseInt(args[at])
	if !ok || n <= 0 || n > int64((len(args)-at-1)/step) {
		return dst
	}
	for i := range int(n) {
		dst = append(dst, at+1+i*step)
	}
	return dst
}
