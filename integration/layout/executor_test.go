package layout

import (
	"fmt"
	"go/ast"
	"go/types"
	"path"
)

// Every feature passes through the executor, and would add a little to it. A new feature gets a package below
// datanode/command/internal instead. The limits don't count tests, subpackages and deprecated wrappers.
const (
	executorFolder     = "datanode/command"
	executorLinesMax   = 19_000
	executorMethodsMax = 160
	sessionMethodsMax  = 130
)

func checkExecutorSize(t *tree) (bad []string) {
	lines, methods := 0, map[string]int{}
	for _, s := range t.sources {
		if s.folder != executorFolder || s.test || path.Base(s.name) == "deprecated.go" {
			continue
		}
		lines += s.lines
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil {
				methods[types.ExprString(f.Recv.List[0].Type)]++
			}
		}
	}
	if lines > executorLinesMax {
		bad = append(bad, fmt.Sprintf("%s has %d lines, above %d", executorFolder, lines, executorLinesMax))
	}
	for receiver, limit := range map[string]int{"*Executor": executorMethodsMax, "*Session": sessionMethodsMax} {
		if n := methods[receiver]; n > limit {
			bad = append(bad, fmt.Sprintf("%s: %s has %d methods, above %d", executorFolder, receiver, n, limit))
		}
	}
	return bad
}
