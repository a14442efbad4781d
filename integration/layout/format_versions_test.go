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
	// clusterFormat matches a call that returns the cluster's format version.
	clusterFormat = regexp.MustCompile(`\.(Format|FormatVersion|GetFormatVersion)\(\)$`)
	// fixedFormat matches a number, or a name such as zonesFormat or rpc.FormatZones.
	fixedFormat = regexp.MustCompile(`^(\d+|[\w.]*Format\w*|format[A-Z]\w*)$`)
)

// checkFormatVersions requires that the product asks the table in internal/feature, instead of comparing the cluster's format
// version with a constant of its own.
func checkFormatVersions(t *tree) (bad []string) {
	orderings := []token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}
	for _, s := range t.sources {
		if s.test || s.generated || matches("integration/...", s.folder) {
			continue
		}
		for node := range ast.Preorder(s.file) {
			comparison, ok := node.(*ast.BinaryExpr)
			if !ok || !slices.Contains(orderings, comparison.Op) {
				continue
			}
			left := types.ExprString(comparison.X)
			right := types.ExprString(comparison.Y)
			if comparesFormat(left, right) || comparesFormat(right, left) {
				bad = append(bad, fmt.Sprintf("%s: compares a format version with a constant: add a row to internal/feature", s.fset.Position(node.Pos())))
			}
		}
	}
	return bad
}

func comparesFormat(version, bound string) bool {
	return clusterFormat.MatchString(version) && fixedFormat.MatchString(bound) && !strings.HasSuffix(bound, "FormatNewest")
}
