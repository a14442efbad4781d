// Package jsonpath parses and evaluates the paths of Redis' JSON commands: JSONPath in the dialect of Redis 8.10, with
// its filters, functions and projections, and the legacy syntax. A path selects parts of a document's stored text (see
// package jsondoc). Every step of an evaluation is counted by a jsondoc.Scanner, which ends a path that takes too long.
//
// Three maintained libraries were tried, and none fits:
//
//   - github.com/theory/jsonpath v0.12.3 implements RFC 9535, which is not Redis' dialect. It refuses $.a-b, $.1,
//     $.["a"], the operator =~, comparisons with several nodes such as @.*==1, and $.a.length(). It selects from decoded
//     Go maps, so $.* returns the members in a different order each time.
//   - github.com/ohler55/ojg v1.28.5 refuses $.a-b, $.["a"] and $.a.length(). It too needs a decoded tree. With its own
//     parser, the order of members is random and 1.50 becomes 1.5. Keeping both would take a tree of custom types, built
//     anew for each command.
//   - github.com/tidwall/gjson v1.21.0 works on text and keeps order and numbers, but has a path language of its own,
//     without $ and without JSONPath's filters and recursive descent.
//
// Neither of the first two takes a context or a limit on its work. With both, a path of 16 bytes collects 575,757
// matches from a document of 80 bytes, and each further descent multiplies that.
package jsonpath
