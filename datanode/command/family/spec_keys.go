package family

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
)

// Keys describes which arguments of a command are keys, and how the command uses them. A batch locks exactly these
// keys, and COMMAND reports the same keys to clients.
type Keys struct {
	// First, Last and Step are as in COMMAND INFO. The command's name has position 0, and a negative Last counts from
	// the end. First is 0 if there is no key at a fixed position.
	First, Last, Step int
	// Uses are Redis' key specifications.
	Uses []KeyUse
	// NotKey is true if the arguments aren't keys, but Redis Cluster routes by them, as it does by shard channels.
	NotKey bool
	// Find is set if the keys aren't a plain range, and appends their positions to dst. It is called after the arity
	// check, and returns dst unchanged if the arguments are invalid.
	Find func(args [][]byte, dst []int) []int
}

// KeyUse is one of Redis' key specifications: it locates some of a command's keys, and says how they are used.
type KeyUse struct {
	Flags   []string // Redis' key flags, such as "RW" and "update".
	Unknown bool
	Word    string // The keys follow this keyword, searched for from position From on. If it is empty, they start at From.
	From    int
	Number  bool // The keys are preceded by their count.
	Last    int  // The last key, relative to the first key or, if negative, to the end.
	Step    int
	Limit   int // If greater than 1, only the first 1/Limit of the remaining arguments are keys.
}

// At parses a description of a command's keys, such as "1 OW update; 2..-1 RO access". Each part is a position followed
// by Redis' key flags. A position has one of these forms:
//
//	2         argument 2
//	2..5      arguments 2 to 5; a negative end counts from the last argument
//	2..-1%2   every second argument from 2 on
//	2..-1/2   the first half of the arguments from 2 on
//	2#        argument 2 is the number of keys, which follow it
//	2%2#      the same, with a value after each key
//	STORE>6   the argument after the keyword STORE, searched for from argument 6 on; the suffixes above apply too
//	?         the position is unknown
//
// If a position has a keyword or is unknown, WithFinder must supply a function that finds the keys. At panics if the text
// is malformed, because the command table is compiled into the program.
func At(text string) (k Keys) {
	numbered := false
	for part := range strings.SplitSeq(text, "; ") {
		words := strings.Fields(part)
		u := KeyUse{Step: 1, Flags: words[1:]}
		if err := u.parsePosition(words[0]); err != nil {
			panic("family: keys at " + text + ": " + err.Error())
		}
		k.Uses = append(k.Uses, u)
		numbered = numbered || u.Number
		if u.Unknown || u.Word != "" || u.Number {
			continue
		}
		k.First = cmp.Or(k.First, u.From)
		if k.Last, k.Step = u.Last, u.Step; u.Last >= 0 {
			k.Last += u.From
		}
	}
	if k.NotKey = slices.Equal(k.Uses[0].Flags, []string{"not_key"}); numbered {
		k.Find = k.findByNumKeys
	}
	return k
}

// WithFinder returns k with find as the function that locates the keys.
func (k Keys) WithFinder(find func(args [][]byte, dst []int) []int) Keys {
	k.Find = find
	return k
}

// findByNumKeys finds the keys of a command that has a numkeys argument. It finds none if there are fewer arguments than
// numkeys says.
func (k Keys) findByNumKeys(args [][]byte, dst []int) []int {
	all := dst
	for i := range k.Uses {
		n := len(all)
		if all = k.Uses[i].Positions(args, all); len(all) == n {
			return dst
		}
	}
	return all
}

// MayHaveKeys reports whether a command may have keys.
func (k *Keys) MayHaveKeys() bool { return k.First > 0 || k.Find != nil }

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

func (u *KeyUse) parsePosition(text string) (err error) {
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

// Positions appends the positions of the specification's keys to dst. It appends nothing if the arguments are invalid.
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

// numberedKeys appends the positions of the keys that follow their count in args[at]. Each key takes up step arguments.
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
