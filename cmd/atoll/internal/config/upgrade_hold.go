package config

import (
	"fmt"
	"strconv"
	"strings"
)

// UpgradeHoldVariable keeps the cluster at its format version until an operator finishes the upgrade. It is not a key, because a
// node must be able to return to a release that refuses unknown flags and keys, but only warns about unknown variables.
const UpgradeHoldVariable = "ATOLL_UPGRADE_HOLD"

// readUpgradeHold refuses a doubtful value, because an upgrade without the intended hold can't be undone.
func (c *Config) readUpgradeHold() (err error) {
	text := strings.TrimSpace(c.Getenv(UpgradeHoldVariable))
	if text == "" {
		return nil
	}
	c.UpgradeHold, err = strconv.ParseBool(text)
	if err != nil {
		return fmt.Errorf("%s must be true or false", UpgradeHoldVariable)
	}
	return nil
}
