// Package histories tests clusters whose nodes hold different branches or lineages of the metadata, because a disk was
// replaced with an older copy, or a backup was restored.
package histories
