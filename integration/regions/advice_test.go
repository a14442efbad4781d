package regions

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var advisedCommand = regexp.MustCompile(`run atoll (.+?)(?:[,;] | \(|\. |$)`)

// problems returns what atoll status lists on a node.
func problems(p *cluster.Process) []adminapi.ClusterProblem {
	stdout, _, _ := p.CLI("status", "--output", "json")
	var found adminapi.Diagnosis
	_ = json.NewDecoder(strings.NewReader(stdout)).Decode(&found) // A node that is starting prints nothing.
	return found.Problems
}

// awaitAdvice waits until atoll status lists a problem with one of the codes and a command, and returns that command.
func awaitAdvice(p *cluster.Process, codes ...string) (command string) {
	p.T.Helper()
	var found []adminapi.ClusterProblem
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Second) {
		found = problems(p)
		for _, problem := range found {
			match := advisedCommand.FindStringSubmatch(problem.Action)
			if match != nil && slices.Contains(codes, problem.Code) {
				p.T.Logf("%s has the problem %+v", p.Computer.Name, problem)
				return match[1]
			}
		}
	}
	p.T.Fatalf("%s gives no command for %q: %+v", p.Computer.Name, codes, found)
	return ""
}
