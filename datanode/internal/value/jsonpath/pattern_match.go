package jsonpath

import (
	"bytes"
	"regexp/syntax"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// visitSteps is the cost of visiting one instruction at one position of the subject.
const visitSteps = 4

// pattern is a compiled regular expression, with the state of a match.
//
// Package regexp can't be interrupted, so it would have to be charged for its worst case, which is every instruction at
// every position. For a pattern with a repetition such as {1,64}, that is a hundred times the real work. So the program
// of package regexp/syntax is executed here, as Thompson's NFA simulation, and only the visited instructions count.
type pattern struct {
	*syntax.Prog
	prefix   []byte // The literal text with which every match begins.
	anchored bool   // A match can begin only at the start of the subject.

	position uint64   // Counts the positions of all subjects.
	visited  []uint64 // For each instruction, the last position at which it was visited.
	pending  []uint32 // The instructions to visit at the current position.
	next     []uint32 // The instructions to visit at the next position.
}

func newPattern(program *syntax.Prog) *pattern {
	prefix, _ := program.Prefix()
	return &pattern{
		Prog: program, prefix: []byte(prefix), anchored: program.StartCond()&syntax.EmptyBeginText != 0,
		visited: make([]uint64, len(program.Inst)),
	}
}

// match reports whether the pattern matches a part of text, which must be valid UTF-8.
func (p *pattern) match(s *jsondoc.Scanner, text []byte) bool {
	p.pending, p.next = p.pending[:0], p.next[:0]
	for at, before := 0, rune(-1); ; {
		if len(p.pending) == 0 && len(p.prefix) > 0 { // The prefix begins with a literal, so before doesn't matter.
			skip := bytes.Index(text[at:], p.prefix)
			if skip < 0 {
				return false
			}
			at += skip
		}
		if at == 0 || !p.anchored {
			p.pending = append(p.pending, uint32(p.Start))
		}
		r, size := utf8.DecodeRune(text[at:])
		if size == 0 {
			r = -1
		}
		if p.advance(s, before, r) {
			return true
		}
		p.pending, p.next = p.next, p.pending
		if size == 0 || p.anchored && len(p.pending) == 0 {
			return false
		}
		at, before = at+size, r
	}
}

// advance visits the pending instructions between the characters before and r, either of which is -1 at an end of the
// subject. It adds the successors of those that accept r to p.next, and reports whether a match ends here.
func (p *pattern) advance(s *jsondoc.Scanner, before, r rune) bool {
	p.position++
	for len(p.pending) > 0 {
		s.SpendSteps(visitSteps)
		pc := p.pending[len(p.pending)-1]
		if p.pending = p.pending[:len(p.pending)-1]; p.visited[pc] == p.position {
			continue
		}
		p.visited[pc] = p.position
		switch inst := &p.Inst[pc]; inst.Op {
		case syntax.InstMatch:
			return true
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			p.pending = append(p.pending, inst.Out, inst.Arg)
		case syntax.InstCapture, syntax.InstNop:
			p.pending = append(p.pending, inst.Out)
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(inst.Arg)&^syntax.EmptyOpContext(before, r) == 0 {
				p.pending = append(p.pending, inst.Out)
			}
		case syntax.InstRune, syntax.InstRune1, syntax.InstRuneAny, syntax.InstRuneAnyNotNL:
			if inst.MatchRune(r) {
				p.next = append(p.next, inst.Out)
			}
		}
	}
	return false
}
