package tigertally

import (
	"slices"
	"strings"
)

// lookupFailures collects the errors of the nodes that did not return a request.
type lookupFailures struct {
	notFound error
	// silent lists the endpoints whose error leaves open whether they have the request, and causes has those errors.
	silent []string
	causes []error
}

func (f *lookupFailures) add(endpoint string, err error) {
	if refusalIn(err).Reason == "REQUEST_NOT_FOUND" {
		f.notFound = err
		return
	}
	f.silent = append(f.silent, endpoint)
	f.causes = append(f.causes, err)
}

// onlyUnreachable reports whether every silent node was unreachable.
func (f *lookupFailures) onlyUnreachable() bool {
	return !slices.ContainsFunc(f.causes, func(err error) bool { return refusalIn(err).Reason != "UNREACHABLE" })
}

// combined is the error of a lookup that failed at every node. A request is not found only if each of them says so.
func (f *lookupFailures) combined() error {
	if len(f.silent) == 0 {
		return f.notFound
	}
	for _, err := range f.causes {
		if f.notFound == nil && refusalIn(err).class != classUnavailable {
			return err
		}
	}
	const text = "It is unknown whether the request exists, because some nodes did not answer. " +
		"It may have been carried out. Ask again when those nodes are back."
	unknown := refusal("PARTICIPANTS", text, map[string]string{
		"exact_reason": "REQUEST_UNKNOWN", "silent": strings.Join(f.silent, ", "), "detail": f.causes[0].Error(),
	})
	if f.notFound == nil && f.onlyUnreachable() {
		unknown.Reason = "UNREACHABLE"
	}
	return unknown
}
