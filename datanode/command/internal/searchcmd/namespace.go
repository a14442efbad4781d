package searchcmd

import "github.com/atolldb/atoll/datanode/internal/budget"

// Namespace is the state that the search commands of one namespace share on a node. Only Memory has to be set.
type Namespace struct {
	Memory *budget.Account // Pays for what outlasts a command.
}
