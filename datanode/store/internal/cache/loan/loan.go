// Package loan lets a cache borrow its memory from the block cache, whose reads it replaces.
package loan

// StepBytes is the unit in which memory is borrowed.
const StepBytes = 256 << 10

// Loan is the memory that one cache has borrowed. It is not safe for concurrent use.
type Loan struct {
	// Reserve takes memory from the lender until release is called.
	Reserve func(bytes int) (release func())

	releases []func() // One for each borrowed step.
}

// Resize borrows or returns memory, so that the loan is bytes, rounded down to whole steps.
func (l *Loan) Resize(bytes int) {
	steps := bytes / StepBytes
	for len(l.releases) < steps {
		l.releases = append(l.releases, l.Reserve(StepBytes))
	}
	for _, release := range l.releases[steps:] {
		release()
	}
	l.releases = l.releases[:steps]
}
