package console

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/testkit/webtest"
)

func httpIndexes(k *httpKeys) {
	const name = "<i>\" \xff"
	k.get("/indexes").Want(http.StatusOK, "no search indexes")
	k.redis("FT.CREATE", name, "PREFIX", 1, "<i>", "SCHEMA", "<i>", "AS", "title", "TEXT", "n", "NUMERIC", "v", "VECTOR", "FLAT", 6, "TYPE", "FLOAT32", "DIM", 2, "DISTANCE_METRIC", "L2")
	k.redis("HSET", "<i>1", "<i>", "<i>red", "n", 1, "v", "\x00\x00\x80\x3f\x00\x00\x00\x3f")
	k.redis("HSET", "<i>2", "<i>", "blue", "n", 2, "v", "AAAAAAAA")
	k.redis("HSET", "<i>3", "n", "<i>")
	k.redis("FT.ALIASADD", "alias", name)
	list := k.get("/indexes").Want(http.StatusOK, "Ready")
	form := k.web.Get(httpLink(list, `<i>" \xff`)).Want(http.StatusOK, "2 documents", "1, such as", "FLOAT32")
	pages := []*webtest.Page{
		list, form.Submit("query", "@<i>:(").Want(http.StatusUnprocessableEntity, "Syntax error"),
		form.Submit("query", "*=>[KNN 1 @v $vector]", "vector", "<i>").Want(http.StatusUnprocessableEntity, "list of numbers"),
		form.Submit("query", "red").Want(http.StatusOK, "1 result", "[1, 0.5] (2 × FLOAT32)"),
		k.get("/indexes/query", "index", "<i>").Want(http.StatusUnprocessableEntity, "Unknown index name"),
		k.get("/prompt").Submit("command", "FT.SEARCH alias red RETURN 1 title HIGHLIGHT TAGS <i> </i>").Want(http.StatusOK, "<i><i>red</i>"),
	}
	for i, page := range pages {
		for e := range page.Elements() {
			if e.Data == "i" {
				k.Errorf("page %d has the user's markup", i)
			}
		}
	}
	for want, fields := range map[string][]string{
		"<i>2 <i>1": {"sort", "n", "order", "desc"}, "<i>2": {"query", "*=>[KNN 1 @v $vector]", "vector", "[12, 12]"}, "": {"query", "green"},
	} {
		if got := httpRows(form.Submit(fields...).Want(http.StatusOK)); got != want {
			k.Errorf("%q finds %q, want %q", fields, got, want)
		}
	}
	k.web.Get(httpLink(form, "<i>3")).Want(http.StatusOK)
}

// Paging skips no document, although the API cuts off each reply.
func httpIndexPages(k *httpKeys) {
	var want, got []string
	for i := range 21 {
		name := fmt.Sprintf("n%02d", i)
		k.redis("FT.CREATE", name, "SCHEMA", "n", "NUMERIC")
		k.redis("HSET", name, "a", strings.Repeat("a", 9000), "b", strings.Repeat("b", 9000), "n", i)
		want = append(want, name)
	}
	if rest := httpRows(k.web.Get(httpLink(k.get("/indexes"), "Next page"))); rest != "n20" {
		k.Errorf("the second page of indexes has %q", rest)
	}
	action, values := k.get("/indexes/query", "index", "n00").Form("sort", "n")
	for more := true; more && len(got) <= len(want); {
		page := k.web.Post(action, values).Want(http.StatusOK, "21 results")
		got, more = append(got, strings.Fields(httpRows(page))...), false
		for e := range page.Elements() {
			if webtest.Attr(e, "name") == "offset" {
				values["offset"], more = []string{webtest.Attr(e, "value")}, true
			}
		}
	}
	if !slices.Equal(got, want) {
		k.Errorf("the pages have %q", got)
	}
}
