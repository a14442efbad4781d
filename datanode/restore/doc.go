// Package restore restores a namespace to a point in time, as a background job on the group's primary.
//
// Package save rebuilds the data of that time in a temporary store. The job copies the rows from there into
// staged keyspaces that no database of the target namespace uses, and one final log entry switches the databases over
// to them. So clients see either the old data or all of the restored data. If a crash, a failover or a full disk
// interrupts the job, the staged rows stay invisible and the sweeper removes them. A restore of selected keys instead
// writes them one by one, as a client would.
//
// Start reading at jobs.go.
package restore
