// Package reference has one test, whose processor time is the unit of the budgets in .ci/budgets. Its work is done by the standard
// library, so that no change of the product changes the unit.
package reference
