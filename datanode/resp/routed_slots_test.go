package resp

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

func TestRoutedSlotsSpareAdmins(t *testing.T) {
	const limit = 5
	b, now := commandtest.New(t), time.Now()
	var slots routedSlots
	add := func(secret string) (c, displaced *conn, ok bool) {
		c = &conn{session: b.Session(t, secret)}
		namespace, _ := c.session.NamespaceID()
		displaced, ok = slots.add(c, namespace, limit, now)
		return c, displaced, ok
	}
	for range 3 {
		admin, _, _ := add(commandtest.AdminSecret)
		b.Do(t, admin.session, "CLIENT", "NO-EVICT", "ON")
	}
	add(commandtest.AWriteSecret)
	add(commandtest.AWriteSecret)
	if _, _, ok := add(commandtest.AWriteSecret); ok {
		t.Error("the largest tenant has exceeded the limit")
	}
	_, displaced, ok := add(commandtest.BWriteSecret)
	if !ok || displaced.session.Grant().NamespaceID != commandtest.AID {
		t.Errorf("the largest tenant has not yielded; the newcomer was admitted: %t", ok)
	}
}
