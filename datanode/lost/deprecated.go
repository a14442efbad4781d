package lost

// Deprecated: Use Summary.
//
//go:fix inline
type About = Summary

// Deprecated: Use Position.
//
//go:fix inline
type Place = Position

// Deprecated: Use Change.
//
//go:fix inline
type What = Change

// Deprecated: Use Restored.
//
//go:fix inline
const Back = Restored
