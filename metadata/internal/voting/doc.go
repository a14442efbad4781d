// Package voting groups the rules by which Raft's votes go to the metadata nodes of another region, in a planned switch or
// in a promotion. They are pure functions, which package consensus and the region's controllers apply.
package voting
