package config

import (
	"regexp"
	"slices"
	"strings"
)

// The variables with the password of an import's source and of an export's target. Unlike arguments, they are hidden from other users.
const (
	SourcePasswordVariable = "ATOLL_SOURCE_PASSWORD"
	TargetPasswordVariable = "ATOLL_TARGET_PASSWORD"
)

// otherVariables lists the ATOLL_ variables that users set, but that are not configuration keys. A variable that is exported for
// one program reaches every later command, which must not warn about it. A test compares this list with the docs, the deployment
// files and the commands' source.
var otherVariables = []string{
	// Commands read these.
	SourcePasswordVariable, TargetPasswordVariable, UpgradeHoldVariable,
	// The files in deploy/compose read these.
	"ATOLL_BACKUP_DIR", "ATOLL_HTTP_PORT", "ATOLL_IMAGE", "ATOLL_JOIN_DIR",
	// The tests read these.
	"ATOLL_DEX", "ATOLL_EXPORT_SERVERS", "ATOLL_FUZZ", "ATOLL_KVROCKS", "ATOLL_LONG", "ATOLL_MEDIUM", "ATOLL_ORACLE_COMMANDS", "ATOLL_PROGRAM",
	"ATOLL_RACE", "ATOLL_REDISEARCH", "ATOLL_REDISEARCH_FILES", "ATOLL_REQUIRE", "ATOLL_S3", "ATOLL_SIMULATION_PROFILE",
}

// variableFamilies matches the entries of the environment whose names can't be listed: the compose file's variables for each data
// node, and those that Docker and Kubernetes set for a service named atoll.
var variableFamilies = regexp.MustCompile(
	`^ATOLL_(RESP_(PORT|ADVERTISE)_\d+|(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP)(_\w+)?))=|^ATOLL_\w*PORT=(tcp|udp)://`)

// unknownVariables returns the ATOLL_ variables that nothing is known to read. They may be typos, so commands warn about them.
func unknownVariables(environ []string) []string {
	var unknown []string
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) {
			continue
		}
		isKey := slices.ContainsFunc(table, func(k Key) bool { return EnvName(k.Name) == name })
		if !isKey && !slices.Contains(otherVariables, name) && !variableFamilies.MatchString(entry) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}
