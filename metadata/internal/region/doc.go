// Package region groups the metadata service's part in a cluster with several regions: their status, the planned switch, the
// promotion of a standby region, and the return of the former active one.
package region
