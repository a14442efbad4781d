package loadgen

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Template describes a workload whose operation is a fixed sequence of round trips.
type Template struct {
	// Text has the commands of one operation. "|" separates round trips, ";" separates the commands of one write, and white
	// space separates arguments. Any byte can be escaped as in a URL. An argument may contain these placeholders:
	//
	//	<prefix>    the key prefix of the tenant
	//	<key>       a random number below the workload's number of keys
	//	<own>       a number that no concurrent operation has: without pipelining, that of the connection
	//	<random:N>  a random number below N
	//	<count:N>   N plus the number of the tenant's earlier operations in this run
	//	<now>       the Unix time in milliseconds
	//	<value>     a value of the workload's size; <value:N> is N of them
	//	<script:N>  the SHA-1 of Scripts[N]
	//	<reply:N>   the N-th value in the last reply of the previous round trip, counted from 0 and including aggregates
	//
	// The first four numbers don't change during an operation. ":0" can be left out.
	Text    string
	Scripts []string // Lua scripts that are loaded before the run.
}

// Workload returns the template's workload, for a number of keys and a value size with the bounds of Named.
func (t Template) Workload(keys, size int) (Workload, error) {
	w := Workload{Name: "template", sequence: &sequence{Template: t}}
	return w.configured(keys, size)
}

// sequence is a template with the options that only the named workloads use.
type sequence struct {
	Template
	keysMax   int    // Bounds the workload's number of keys; 0 means no bound.
	prepare   string // Commands that are sent for each <key> before the clock starts.
	unless    string // A command that precedes prepare, which is skipped if the reply is 1.
	reconnect bool   // Each operation has a new connection.

	// replicasMin is positive if each round trip ends with WAIT. A reply with fewer replicas counts as an error.
	replicasMin int

	trips []roundTrip // The parsed Text.
}

type (
	roundTrip []command
	command   []argument
	argument  []fragment
)

// fragment is literal text, or a placeholder with its parameter.
type fragment struct {
	placeholder string // Empty for literal text.
	parameter   int
	text        string
}

// operation holds the values of the placeholders for one pass through a template.
type operation struct {
	key, own, random, count int
	reply                   []byte
}

// parse parses text in the syntax of Template.Text.
func (t Template) parse(text string) ([]roundTrip, error) {
	var trips []roundTrip
	for tripText := range strings.SplitSeq(text, "|") {
		var trip roundTrip
		for commandText := range strings.SplitSeq(tripText, ";") {
			var args command
			for word := range strings.FieldsSeq(commandText) {
				arg, err := t.parseArgument(word)
				if err != nil {
					return nil, fmt.Errorf("parse the argument %q: %w", word, err)
				}
				args = append(args, arg)
			}
			if len(args) == 0 {
				return nil, errors.New("the template has an empty command")
			}
			trip = append(trip, args)
		}
		trips = append(trips, trip)
	}
	return trips, nil
}

func (t Template) parseArgument(word string) (argument, error) {
	var arg argument
	for word != "" {
		escaped, rest, found := strings.Cut(word, "<")
		literal, err := url.PathUnescape(escaped)
		if err != nil {
			return nil, err
		}
		arg = append(arg, fragment{text: literal})
		if !found {
			break
		}
		inside, rest, closed := strings.Cut(rest, ">")
		if !closed {
			return nil, errors.New("a placeholder is not closed")
		}
		placeholder, err := t.parsePlaceholder(inside)
		if err != nil {
			return nil, err
		}
		arg = append(arg, placeholder)
		word = rest
	}
	return arg, nil
}

func (t Template) parsePlaceholder(text string) (fragment, error) {
	name, digits, found := strings.Cut(text, ":")
	part := fragment{placeholder: name}
	if found {
		n, err := strconv.ParseUint(digits, 10, 31)
		if err != nil {
			return fragment{}, err
		}
		part.parameter = int(n)
	}
	switch name {
	case "prefix", "key", "own", "random", "count", "now", "value", "reply":
		return part, nil
	case "script":
		if part.parameter >= len(t.Scripts) {
			return fragment{}, fmt.Errorf("there is no script %d", part.parameter)
		}
		return fragment{text: scriptName(t.Scripts[part.parameter])}, nil
	}
	return fragment{}, fmt.Errorf("unknown placeholder %q", name)
}

// appendTrip appends the commands of one of an operation's round trips.
func (w *Workload) appendTrip(b []byte, trip roundTrip, op *operation) []byte {
	for _, args := range trip {
		b = append(b, '*')
		b = strconv.AppendInt(b, int64(len(args)), 10)
		b = append(b, "\r\n"...)
		for _, arg := range args {
			b = appendBulk(b, w.expand(arg, op))
		}
	}
	return b
}

// expand returns the bytes of an argument, which are valid until the next call.
func (w *Workload) expand(arg argument, op *operation) []byte {
	b := w.expanded[:0]
	for _, part := range arg {
		switch part.placeholder {
		case "":
			b = append(b, part.text...)
		case "prefix":
			b = append(b, w.prefix...)
		case "key":
			b = appendDigits(b, op.key)
		case "own":
			b = strconv.AppendInt(b, int64(op.own), 10)
		case "random":
			b = strconv.AppendInt(b, int64(op.random%max(part.parameter, 1)), 10)
		case "count":
			b = strconv.AppendInt(b, int64(op.count+part.parameter), 10)
		case "now":
			b = strconv.AppendInt(b, time.Now().UnixMilli(), 10)
		case "value":
			for range max(part.parameter, 1) {
				b = append(b, w.nextValue()...)
			}
		case "reply":
			b = append(b, valueAt(op.reply, part.parameter)...)
		}
	}
	w.expanded = b
	return b
}

// valueAt returns the text of a value of a reply, or nothing if the reply has fewer values.
func valueAt(reply []byte, index int) []byte {
	for ; ; index-- {
		token, size := respclient.Next(reply)
		if size <= 0 {
			return nil
		}
		if index == 0 {
			return token.Text
		}
		reply = reply[size:]
	}
}

// skipToError returns an aggregate reply from its first nested error on, or all of it if it has none.
func skipToError(reply []byte) []byte {
	if !bytes.Contains(reply, []byte("\n-")) {
		return reply
	}
	for rest := reply; ; {
		token, size := respclient.Next(rest)
		if size <= 0 {
			return reply
		}
		if token.Kind == '-' {
			return rest
		}
		rest = rest[size:]
	}
}
