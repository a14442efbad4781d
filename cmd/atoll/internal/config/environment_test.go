package config

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// The variables of the compose file, and those that Kubernetes sets, must not cause warnings.
func TestForeignVariables(t *testing.T) {
	file, err := os.ReadFile("../../../../deploy/compose/docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	taken := regexp.MustCompile(`\$\{(ATOLL_\w+)`).FindAllStringSubmatch(string(file), -1)
	if len(taken) < 6 {
		t.Fatalf("%d variables were found", len(taken))
	}
	environ := []string{
		"ATOLL_SERVICE_HOST=10.0.0.1", "ATOLL_SERVICE_PORT=6379", "ATOLL_SERVICE_PORT_RESP=6379", "ATOLL_PORT=tcp://10.0.0.1:6379",
		"ATOLL_PORT_6379_TCP=tcp://10.0.0.1:6379", "ATOLL_PORT_6379_TCP_ADDR=10.0.0.1", "ATOLL_DATA_SERVICE_HOST=10.0.0.1", "ATOLL_DATA_PORT=tcp://10.0.0.1:6379",
	}
	for _, m := range taken {
		environ = append(environ, m[1]+"=1")
	}
	if unknown := unknownVariables(environ); len(unknown) > 0 {
		t.Errorf("warned of %v", unknown)
	}
	mistyped := []string{"ATOLL_RESP_PORT=6379", "ATOLL_MAX_CLIENT=1", "ATOLL_IMAGES=x"}
	if unknown := unknownVariables(mistyped); !slices.Equal(unknown, []string{"ATOLL_RESP_PORT", "ATOLL_MAX_CLIENT", "ATOLL_IMAGES"}) {
		t.Errorf("warned of %v alone", unknown)
	}
}
