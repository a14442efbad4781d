// Package testkit groups the helpers that the tests of several folders share. The program doesn't import them.
package testkit
