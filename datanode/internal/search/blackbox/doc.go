// Package blackbox tests the packages index and match through the commands of an executor.
//
// Both have internal tests too. If these tests shared a folder with those, Go would compile the executor again for each folder.
package blackbox
