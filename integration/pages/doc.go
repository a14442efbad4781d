// Package pages runs the commands of the README and of the pages in docs/, and compares their output with the text.
package pages
