package fsm

import (
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// ValidationMode is a value of ConfigSchemaValidation.
type ValidationMode string

// The validation modes.
const (
	ValidationOff ValidationMode = "off"
	// ValidationObserve counts the records that ValidationPayload would reject, and accepts them.
	ValidationObserve ValidationMode = "observe"
	// ValidationID requires the ID of a schema that is registered under the record's subject.
	ValidationID ValidationMode = "id"
	// ValidationPayload also requires a payload that is valid for that schema.
	ValidationPayload ValidationMode = "payload"
)

// SubjectStrategy derives the subject under which a record's schema must be registered.
type SubjectStrategy string

// The subject name strategies, named after the classes of Confluent's serializers.
const (
	// TopicNameStrategy selects TOPIC-key or TOPIC-value.
	TopicNameStrategy SubjectStrategy = "TopicNameStrategy"
	// RecordNameStrategy selects the full name of the record's type.
	RecordNameStrategy SubjectStrategy = "RecordNameStrategy"
	// TopicRecordNameStrategy selects the topic's name, a hyphen, and the full name of the record's type.
	TopicRecordNameStrategy SubjectStrategy = "TopicRecordNameStrategy"
)

const (
	// strategyPackage is the Java package of the strategies. It is optional in a config.
	strategyPackage = "io.confluent.kafka.serializers.subject."
	// defaultContextName stands for schemas.DefaultContext in ConfigSchemaContext.
	defaultContextName = "default"
)

func parseValidationMode(value string) (stored, expected string) {
	value = strings.ToLower(value)
	if slices.Contains([]ValidationMode{ValidationOff, ValidationObserve, ValidationID, ValidationPayload}, ValidationMode(value)) {
		return value, ""
	}
	return "", "off, observe, id or payload"
}

func parseSubjectStrategy(value string) (stored, expected string) {
	if _, ok := subjectStrategy(value); ok {
		return value, ""
	}
	return "", "TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy, optionally with the prefix " + strategyPackage
}

// subjectStrategy returns the strategy that a config value names, or else the default and false.
func subjectStrategy(value string) (SubjectStrategy, bool) {
	s := SubjectStrategy(strings.TrimPrefix(value, strategyPackage))
	if s == TopicNameStrategy || s == RecordNameStrategy || s == TopicRecordNameStrategy {
		return s, true
	}
	return TopicNameStrategy, false
}

func parseSchemaContext(value string) (stored, expected string) {
	if context := schemaContext(value); context == schemas.GlobalContext || (schemas.Subject{Context: context}).Validate() != nil {
		return "", "default, or the name of a schema context such as .staging"
	}
	return value, ""
}

// schemaContext returns the context that a config value names. The leading period is optional.
func schemaContext(value string) string {
	switch {
	case value == "" || value == defaultContextName:
		return schemas.DefaultContext
	case value[0] == '.':
		return value
	default:
		return "." + value
	}
}

// SchemaValidation is the parsed form of a topic's validation configs.
type SchemaValidation struct {
	Mode ValidationMode
	// Key and Value are the strategies of the keys and the values. A part with an empty strategy is not validated.
	Key, Value SubjectStrategy
	// Context is the context of the subjects.
	Context string
}

// SchemaValidation returns how the topic validates records, and false if it does not.
//
// ConfigSchemaValidation selects the mode, and the two switches select the parts. A config that the topic sets always
// holds, and one that it does not set follows the others: a switch alone implies ValidationID, and a mode alone implies
// that values are validated.
func (t *Topic) SchemaValidation() (SchemaValidation, bool) {
	if len(t.Config) == 0 {
		return SchemaValidation{}, false
	}
	mode, keys, values := t.validationSwitches()
	if mode == ValidationOff || !keys && !values {
		return SchemaValidation{}, false
	}
	v := SchemaValidation{Mode: mode, Context: t.SchemaContext()}
	if keys {
		v.Key, _ = subjectStrategy(t.Config[ConfigKeySubjectStrategy])
	}
	if values {
		v.Value, _ = subjectStrategy(t.Config[ConfigValueSubjectStrategy])
	}
	return v, true
}

// SchemaContext returns the context in which the schema IDs of the topic's records count, even if it does not validate
// them.
func (t *Topic) SchemaContext() string { return schemaContext(t.Config[ConfigSchemaContext]) }

func (t *Topic) validationSwitches() (mode ValidationMode, keys, values bool) {
	mode, value := ValidationMode(t.Config[ConfigSchemaValidation]), t.Config[ConfigValueValidation]
	keys = t.Config[ConfigKeyValidation] == "true"
	values = value == "true" || value == "" && mode != "" && mode != ValidationOff
	switch {
	case mode != "":
		return mode, keys, values
	case keys || values:
		return ValidationID, keys, values
	default:
		return ValidationOff, false, false
	}
}

// ImpliedConfig returns the value that the topic's other configs imply for a key that it does not set. It reports false
// if the key's default does not depend on other configs.
func (t *Topic) ImpliedConfig(key string) (string, bool) {
	if _, set := t.Config[key]; set || key != ConfigSchemaValidation && key != ConfigValueValidation {
		return "", false
	}
	mode, _, values := t.validationSwitches()
	if key == ConfigSchemaValidation {
		return string(mode), true
	}
	return strconv.FormatBool(values), true
}

// enablesValidation reports whether a config value turns schema validation on.
func enablesValidation(key, value string) bool {
	return key == ConfigSchemaValidation && value != string(ValidationOff) ||
		(key == ConfigKeyValidation || key == ConfigValueValidation) && value == "true"
}
