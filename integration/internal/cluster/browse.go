package cluster

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// BrowseKeys pages through a namespace's keys in the admin API to the end.
func BrowseKeys(t *testing.T, api *adminapi.Client, namespace string, q adminapi.KeyQuery) (keys []adminapi.Key, pages int) {
	t.Helper()
	for ; pages == 0 || q.After != ""; pages++ {
		list, err := api.Keys(t.Context(), namespace, q)
		Must(t, err)
		if len(list.Keys) > 50 || pages > 1000 {
			t.Fatalf("page %d has %d keys", pages, len(list.Keys))
		}
		keys, q.After = append(keys, list.Keys...), list.Next
	}
	return keys, pages
}

// BrowseValue pages through a value in the admin API to the end.
func BrowseValue(t *testing.T, api *adminapi.Client, namespace, key string) (text string, entries []adminapi.Entry, pages int) {
	t.Helper()
	for after := ""; pages == 0 || after != ""; pages++ {
		page, err := api.KeyValue(t.Context(), namespace, 0, adminapi.Escape(key), after)
		Must(t, err)
		if encoded, _ := json.Marshal(page); len(encoded) > 200<<10 || len(page.Entries) > 128 || pages > 1000 {
			t.Fatalf("page %d of %q has %d bytes and %d entries", pages, key, len(encoded), len(page.Entries))
		}
		if page.Text != nil {
			if strings.Contains(page.Text.Text, `\xe2`) || strings.Contains(page.Text.Text, `\xac`) {
				t.Errorf("page %d of %q splits a euro sign", pages, key)
			}
			text += adminapi.Unescape(page.Text.Text)
		}
		entries, after = append(entries, page.Entries...), page.Next
	}
	return text, entries, pages
}
