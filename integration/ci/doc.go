// Package ci tests the scripts in .ci, and the GitHub workflows that run them.
package ci
