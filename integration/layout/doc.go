// Package layout enforces the repository's structure with tests: import directions, file and function sizes, package
// comments, and the links between Markdown files.
package layout
