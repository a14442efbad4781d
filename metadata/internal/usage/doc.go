// Package usage groups what the metadata service derives from the usage that data nodes report: past usage for charts, the
// namespaces that need attention, and plans that balance the groups.
package usage
