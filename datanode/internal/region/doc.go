// Package region groups a data node's part in a cluster with several regions: the lag of standbys, and the steps of a
// region's promotion.
package region
