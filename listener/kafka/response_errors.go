package kafka

import (
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Most Kafka errors are not failures of a request, but codes in its response, for each topic, partition or group. All
// response types give these fields the same names, so one walk finds the errors of every request type, including those
// of a response that another node has built. The walk allocates nothing.

// responseError is an error code in a response, with what the response says about it.
type responseError struct {
	code         int16
	message      string
	topic, group string
	topicID      [16]byte
	partition    int32 // -1 if the error is not about a partition
}

// errorLayout holds the indexes of the fields of a struct in a response. An index is -1 if there is no such field.
type errorLayout struct {
	codes                            []codeFields
	topic, topicID, partition, group int
	lists                            []listField // only those that contain error codes
}

type codeFields struct{ code, message int }

type listField struct {
	index   int
	element *errorLayout
}

// responseLayouts returns the layout of every response type, by API key.
var responseLayouts = sync.OnceValue(func() (all [kmsg.MaxKey + 1]*errorLayout) {
	for key := range all {
		if res := kmsg.ResponseForKey(int16(key)); res != nil { //nolint:gosec // at most MaxKey
			all[key] = newErrorLayout(reflect.TypeOf(res).Elem())
		}
	}
	return all
})

func newErrorLayout(t reflect.Type) *errorLayout {
	index := func(names ...string) int {
		for _, name := range names {
			if f, ok := t.FieldByName(name); ok {
				return f.Index[0]
			}
		}
		return -1
	}
	l := &errorLayout{topic: index("Topic"), topicID: index("TopicID"), partition: index("Partition"), group: index("Group", "GroupID")}
	for _, prefix := range []string{"", "Acknowledge"} {
		if code := index(prefix + "ErrorCode"); code >= 0 {
			l.codes = append(l.codes, codeFields{code, index(prefix + "ErrorMessage")})
		}
	}
	for i := range t.NumField() {
		if f := t.Field(i).Type; f.Kind() == reflect.Slice && f.Elem().Kind() == reflect.Struct {
			if element := newErrorLayout(f.Elem()); len(element.codes)+len(element.lists) > 0 {
				l.lists = append(l.lists, listField{i, element})
			}
		}
	}
	return l
}

// worstError returns the first of the errors in a response to which rank gives the highest value. It ignores those of
// rank 0. Its code is 0 if the response has no other error.
func worstError(res kmsg.Response, rank func(code int16) int) responseError {
	switch wrapper := res.(type) {
	case *fetchResponse:
		res = wrapper.FetchResponse
	case *shareFetchResponse:
		res = wrapper.ShareFetchResponse
	}
	var w errorWalk
	w.visit(reflect.ValueOf(res).Elem(), responseLayouts()[res.Key()], rank)
	return w.worst
}

type errorWalk struct {
	worst responseError
	rank  int
}

// visit searches a struct and its lists, and reports whether it has found an error that is worse than those before.
func (w *errorWalk) visit(v reflect.Value, l *errorLayout, rank func(int16) int) (found bool) {
	for _, f := range l.codes {
		if code := int16(v.Field(f.code).Int()); code != 0 && rank(code) > w.rank { //nolint:gosec // the field is an int16
			w.worst, w.rank, found = responseError{code: code, message: stringField(v, f.message), partition: -1}, rank(code), true
		}
	}
	for _, f := range l.lists {
		list := v.Field(f.index)
		for i := range list.Len() {
			found = w.visit(list.Index(i), f.element, rank) || found
		}
	}
	if !found {
		return false
	}
	if l.topic >= 0 {
		w.worst.topic = stringField(v, l.topic)
	}
	if l.group >= 0 {
		w.worst.group = stringField(v, l.group)
	}
	if l.partition >= 0 {
		w.worst.partition = int32(v.Field(l.partition).Int()) //nolint:gosec // the field is an int32
	}
	if l.topicID >= 0 {
		copy(w.worst.topicID[:], v.Field(l.topicID).Bytes())
	}
	return true
}

// stringField returns a field of type string or *string. It returns an empty string if the field is absent or nil.
func stringField(v reflect.Value, index int) string {
	if index < 0 {
		return ""
	}
	if f := reflect.Indirect(v.Field(index)); f.Kind() == reflect.String {
		return f.String()
	}
	return ""
}
