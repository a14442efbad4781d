package lost

// About is the former name of [Summary].
//
// Deprecated: Use Summary.
//
//go:fix inline
type About = Summary

// Place is the former name of [Position].
//
// Deprecated: Use Position.
//
//go:fix inline
type Place = Position

// What is the former name of [Change].
//
// Deprecated: Use Change.
//
//go:fix inline
type What = Change

// Back is the former name of [Restored].
//
// Deprecated: Use Restored.
//
//go:fix inline
const Back = Restored
