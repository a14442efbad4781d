package faults

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// situation is what the operator knows without asking Atoll.
type situation struct {
	givenUp    bool // Some nodes won't be back in time, or have lost their disks.
	regionLost bool // They are the whole active region.
	drilled    bool // The standby was promoted as a drill.
}

// conditions are the phrases with which advice leaves a decision to the operator. Any other clause that begins with "if" doesn't apply.
var conditions = []struct {
	phrase *regexp.Regexp
	holds  func(situation) bool
}{
	{regexp.MustCompile(`region is (lost|gone)`), func(s situation) bool { return s.regionLost }},
	{regexp.MustCompile(`without them|disks are lost|or accept fewer|or make a replica the primary|to reverse it`), func(s situation) bool { return s.givenUp }},
	{regexp.MustCompile(`was a drill`), func(s situation) bool { return s.drilled }},
	{regexp.MustCompile(`was interrupted`), func(situation) bool { return true }}, // The operator runs one command at a time.
	{regexp.MustCompile(`(?i)^(only )?if `), func(situation) bool { return false }},
}

func (s situation) allows(clause string) bool {
	for _, c := range conditions {
		if c.phrase.MatchString(clause) {
			return c.holds(s)
		}
	}
	return true
}

var (
	clauseEnd   = regexp.MustCompile(`[;.]\s+|\n`)
	commandText = regexp.MustCompile(`\batoll ([^,;()]*)`)
	// proseWords end a command that has no punctuation after it.
	proseWords = strings.Fields("and or then again afterwards shows lists checks in on there to with which first")
	// readingWords mark the read-only commands.
	readingWords = strings.Fields("status list show health")
	placeholder  = regexp.MustCompile(`^[A-Z]+$`)
)

// commandsIn returns the commands that a text tells the operator to run in a situation, without the program's name.
func commandsIn(text string, s situation) (commands [][]string) {
	for _, clause := range clauseEnd.Split(text, -1) {
		if !s.allows(clause) {
			continue
		}
		for _, match := range commandText.FindAllStringSubmatch(strings.ReplaceAll(clause, " atoll ", ", atoll "), -1) {
			words := strings.Fields(strings.TrimRight(match[1], ".: "))
			end := slices.IndexFunc(words, func(word string) bool { return slices.Contains(proseWords, word) })
			if end >= 0 {
				words = words[:end]
			}
			onlyReads := slices.ContainsFunc(words, func(word string) bool { return slices.Contains(readingWords, word) })
			if len(words) > 0 && !onlyReads {
				commands = append(commands, words)
			}
		}
	}
	return commands
}

func TestCommandsIn(t *testing.T) {
	const promotion = "run atoll status in the other region. If that region is lost, atoll region promote --dry-run shows what is left"
	for _, tt := range []struct {
		text string
		situation
		want string
	}{
		{text: "start all nodes, and run atoll meta recover", want: "meta recover"},
		{text: "run atoll tls renew and then atoll tls finish.", want: "tls renew|tls finish"},
		{text: "start it; if it is permanently gone, run atoll node remove a", situation: situation{givenUp: true}},
		{text: "bring them back (atoll group status), or accept fewer copies: atoll group update 1 --min-insync 1"},
		{text: "start them; to continue without them, run atoll group set-primary 1 a", situation: situation{givenUp: true}, want: "group set-primary 1 a"},
		{text: promotion, situation: situation{givenUp: true}},
		{text: promotion, situation: situation{regionLost: true}, want: "region promote --dry-run"},
	} {
		var got []string
		for _, command := range commandsIn(tt.text, tt.situation) {
			got = append(got, strings.Join(command, " "))
		}
		if strings.Join(got, "|") != tt.want {
			t.Errorf("%q in %+v gives %q, want %q", tt.text, tt.situation, got, tt.want)
		}
	}
}
