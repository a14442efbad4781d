// Package nemesis runs a cluster of real processes on simulated machines, and injects random, seeded faults while clients write and read.
// It then checks the replies that the clients received against the final data. TestNemesis does that with one group. TestMoves has two,
// and moves and splits namespaces meanwhile. Package faults tries far more faults in simulation; this one has real kernels and clocks.
//
// A machine is a network namespace with an address, an in-memory disk and a boot id. The test routes the packets between the machines, and
// can delay or drop each packet. The test runs in its own network namespace too, so that no traffic can leave the simulated network.
package nemesis
