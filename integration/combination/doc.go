// Package combination tests where features meet. It sends every form of request, under every condition of the server, by
// every route, to a simulated cluster. A new feature adds its row to the table in forms_test.go,
// conditions_test.go or routes_test.go.
//
// A cell is one form, one condition and one route, in a namespace of its own. Each cell sends requests before the
// condition, while it lasts and after it. One request is half sent when the condition begins, another when it ends, and
// one client sends requests all the time. Every request writes its own keys and publishes its own number. In every cell:
//
//   - A request takes effect wholly or not at all.
//   - An error other than MAYBE leaves no trace: no write and no message.
//   - Replies keep their order.
//   - An error is one that the manual names for the condition.
//   - A client that is gone consumes nothing.
//   - The request works again once the condition has ended, on the same connection if that is still open.
//
// The medium tier runs enough cells to cover every form, condition and route, and the quick tier those of three conditions. The long
// tier runs all cells. After adding a condition, run its cells: ATOLL_LONG=1 go test ./integration/combination -run TestCombinations/NAME
package combination
