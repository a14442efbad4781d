package layout

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

var (
	// commandName matches the expressions by which package command refers to a command's name.
	commandName = regexp.MustCompile(`(\.full|\b(c|cmd|[sS]pec|slots|whole)\.Name|\b[aA]rgs\[0\])\)*$`)
	sessionKind = regexp.MustCompile(`^session(Internal|API|Client|Forwarded|ForwardedWrite|Routed)$`)
	textTest    = regexp.MustCompile(`^(is|wire\.IsKeyword|(strings|bytes)\.(Equal|Has|Contains|Cut)\w*)$`)
)

// checkCommandFacts keeps the executor from recognizing a command by its name, or a session by its kind. The facts belong into the
// command's Spec, and into the table of session kinds.
func checkCommandFacts(t *tree) (bad []string) {
	for _, s := range t.sources {
		if s.folder != "datanode/command" || s.test {
			continue
		}
		for n := range ast.Preorder(s.file) {
			var operands []string
			for _, operand := range comparedBy(n) {
				operands = append(operands, types.ExprString(operand))
			}
			hasLiteral := slices.ContainsFunc(operands, func(text string) bool { return strings.HasSuffix(text, `"`) })
			if hasLiteral && slices.ContainsFunc(operands, commandName.MatchString) {
				bad = append(bad, fmt.Sprintf("%s: compares a command's name: give its Spec a Kind or a trait", s.fset.Position(n.Pos())))
			}
			if slices.ContainsFunc(operands, sessionKind.MatchString) {
				bad = append(bad, fmt.Sprintf("%s: compares a session's kind: ask for a property", s.fset.Position(n.Pos())))
			}
		}
	}
	return bad
}

// comparedBy returns the expressions that a node compares with each other.
func comparedBy(n ast.Node) (operands []ast.Expr) {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.EQL || n.Op == token.NEQ {
			return []ast.Expr{n.X, n.Y}
		}
	case *ast.CallExpr:
		if textTest.MatchString(types.ExprString(n.Fun)) {
			return n.Args
		}
	case *ast.SwitchStmt:
		if n.Tag == nil {
			return nil
		}
		operands = append(operands, n.Tag)
		for _, clause := range n.Body.List {
			operands = append(operands, clause.(*ast.CaseClause).List...)
		}
	}
	return operands
}
