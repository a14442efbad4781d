package query

import (
	"math"
	"strconv"
	"strings"
)

const slopMax = math.MaxInt32

// attributes parses {$name: value; ...} and applies the attributes to n, which may be nil.
func (p *parser) attributes(n *Node) {
	p.expect('{')
	for p.token.symbol == param {
		name := p.next().text
		p.expect(':')
		if value := p.value(); n != nil && !n.setAttribute(name, value) {
			fail("Invalid value (%.100s) for `%s`", value, name)
		}
		if !p.accept(';') {
			break
		}
	}
	p.expect('}')
}

// setAttribute sets an attribute, and reports whether its value is valid. Only an intersection uses $slop and $inorder, and
// $phonetic has no effect.
func (n *Node) setAttribute(name, value string) (valid bool) {
	n.closed = true
	switch upper := strings.ToUpper(name); {
	case upper == "WEIGHT":
		n.Weight, valid = parseNumber(value)
		return valid && n.Weight >= 0 && !math.IsInf(n.Weight, 0)
	case upper == "SLOP":
		slop, err := strconv.Atoi(value)
		if n.Kind == And && slop != AnySlop {
			n.Slop = min(slop, slopMax)
		}
		return err == nil && slop >= AnySlop
	case upper == "INORDER" || upper == "PHONETIC":
		on, err := strconv.ParseBool(strings.ToLower(value))
		if upper == "INORDER" && n.Kind == And && on {
			n.InOrder = true
		}
		return err == nil
	case n.Vector != nil && upper == "YIELD_DISTANCE_AS":
		n.Vector.setYield(value)
	case n.Vector != nil && hintChecks[upper] != nil:
		n.Vector.addHint(name, value)
	default:
		fail("Invalid attribute %.100s", name)
	}
	return value != ""
}
