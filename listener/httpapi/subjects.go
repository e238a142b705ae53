package httpapi

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// SubjectSummary describes a subject of the schema registry.
type SubjectSummary struct {
	Subject       string        `json:"subject" example:"orders-value" doc:"The subject's name. Outside the default context, it has the form :.CONTEXT:NAME."`
	Latest        VersionHeader `json:"latest" doc:"The highest version that is not deleted, or the highest version of a deleted subject."`
	VersionCount  int           `json:"version_count" doc:"The number of versions that are not deleted."`
	Compatibility string        `json:"compatibility" enum:"NONE,BACKWARD,BACKWARD_TRANSITIVE,FORWARD,FORWARD_TRANSITIVE,FULL,FULL_TRANSITIVE" doc:"The compatibility level that applies to the subject."`
	Mode          string        `json:"mode" enum:"READWRITE,READONLY,READONLY_OVERRIDE,IMPORT" doc:"The mode that applies to the subject."`
	Deleted       bool          `json:"deleted" doc:"Whether all versions are soft-deleted."`
}

// SubjectList is one page of subjects.
type SubjectList struct {
	Subjects []SubjectSummary `json:"subjects" doc:"The subjects that the caller may read, sorted by context and name."`
	Page
	Actions []string `json:"actions" enum:"write" doc:"What the caller may do with at least one subject, which need not exist yet."`
}

// SubjectDetails describes a subject, with one page of its versions.
type SubjectDetails struct {
	SubjectSummary
	Versions []VersionHeader `json:"versions" doc:"The versions, newest first, including those that are soft-deleted."`
	Page
	Actions  []string `json:"actions" enum:"write,alter_configs,delete" doc:"What the caller may do with the subject."`
	Revision string   `json:"revision" doc:"A value for if_revision. It differs after a version has been added or deleted."`
}

// SubjectChange describes a change to the config of a subject.
type SubjectChange struct {
	Compatibility string `json:"compatibility" enum:"NONE,BACKWARD,BACKWARD_TRANSITIVE,FORWARD,FORWARD_TRANSITIVE,FULL,FULL_TRANSITIVE" doc:"The level against which new versions are checked."`
}

// SubjectParam holds the parameter that names a subject. An input type embeds it. A subject is never part of a path,
// because clients and proxies would rewrite a name such as "..", even if it is percent-encoded.
type SubjectParam struct {
	Subject string `query:"subject" required:"true" example:"orders-value" doc:"The subject's name, or :.CONTEXT:NAME."`
}

func (p SubjectParam) parse() registry.Subject {
	return schemas.ParseSubject(p.Subject, schemas.DefaultContext)
}

const subjectsTag = "Subjects"

func (s *Server) registerSubjects() {
	handle(s, route{ID: "ListSubjects", Method: http.MethodGet, Path: "/subjects", Tag: subjectsTag, Summary: "List subjects"}, s.listSubjectSummaries)
	handle(s, route{
		ID: "GetSubject", Method: http.MethodGet, Path: "/subjects/describe", Tag: subjectsTag, Summary: "Describe a subject and list its versions",
		Description: "If the name is an alias, the response describes its target.",
	}, s.describeSubject)
	handle(s, route{ID: "AlterSubject", Method: http.MethodPatch, Path: "/subjects", Tag: subjectsTag, Summary: "Set a subject's compatibility level"}, s.alterSubject)
	handle(s, route{
		ID: "DeleteSubject", Method: http.MethodDelete, Path: "/subjects", Tag: subjectsTag, Summary: "Soft-delete a subject or one of its versions",
		Description: "The schema IDs remain valid, so existing records can still be decoded. A version that another schema refers to cannot be deleted.",
	}, s.softDeleteSubject)
	s.registerSubjectVersions()
}

type subjectListInput struct {
	Search  string `query:"search" doc:"Selects the subjects whose name contains this text, ignoring case."`
	Topic   string `query:"topic" doc:"Selects the subjects that are named after this topic, in any context: TOPIC-key, TOPIC-value and TOPIC-RECORDNAME."`
	Deleted bool   `query:"deleted" doc:"Also lists the subjects that are soft-deleted."`
	Paging
}

func (s *Server) listSubjectSummaries(ctx context.Context, in *subjectListInput) (*SubjectList, error) {
	var prefix registry.Subject
	if in.Topic != "" {
		prefix.Name = in.Topic + "-"
	}
	all, err := s.broker.Registry().Subjects(ctx, prefix, registry.Filter{Deleted: in.Deleted})
	if err != nil {
		return nil, err
	}
	var selected []registry.SubjectInfo
	search := strings.ToLower(in.Search)
	for info := range all {
		// A further hyphen means that the subject belongs to a topic with a longer name.
		ofOtherTopic := in.Topic != "" && strings.Contains(strings.TrimPrefix(info.Subject.Name, prefix.Name), "-")
		if !ofOtherTopic && strings.Contains(strings.ToLower(info.Subject.String()), search) {
			selected = append(selected, info)
		}
	}
	selected, page, err := pageByKey(in.Paging, selected, func(i registry.SubjectInfo) string { return i.Subject.Context + "\x00" + i.Subject.Name })
	if err != nil {
		return nil, err
	}
	out := &SubjectList{Page: page}
	if s.auth.Allows(ctx, access.Write, access.AnyResource(access.Subjects)) {
		out.Actions = []string{"write"}
	}
	for _, info := range selected {
		out.Subjects = append(out.Subjects, newSubjectSummary(info))
	}
	return out, nil
}

func newSubjectSummary(info registry.SubjectInfo) SubjectSummary {
	return SubjectSummary{
		Subject: info.Subject.String(), Latest: newVersionHeader(info.Latest()), VersionCount: info.NumVersions(),
		Compatibility: string(info.Compatibility()), Mode: string(info.Mode()), Deleted: info.Deleted,
	}
}

type describeSubjectInput struct {
	SubjectParam
	Paging
}

func (s *Server) describeSubject(ctx context.Context, in *describeSubjectInput) (*SubjectDetails, error) {
	info, err := s.broker.Registry().Subject(ctx, in.parse())
	if err != nil {
		return nil, err
	}
	versions := info.Versions(registry.Filter{Deleted: true})
	slices.Reverse(versions)
	versions, page, err := pageByKey(in.Paging, versions, func(v registry.Version) string { return fmt.Sprintf("%08x", math.MaxInt32-v.Number) })
	if err != nil {
		return nil, err
	}
	out := &SubjectDetails{SubjectSummary: newSubjectSummary(info), Page: page, Revision: info.Revision()}
	for _, v := range versions {
		out.Versions = append(out.Versions, newVersionHeader(v))
	}
	for _, op := range []access.Operation{access.Write, access.AlterConfigs, access.Delete} {
		if s.auth.Allows(ctx, op, access.Subject(out.Subject)) {
			out.Actions = append(out.Actions, strings.ReplaceAll(string(op), "-", "_"))
		}
	}
	return out, nil
}

type alterSubjectInput struct {
	SubjectParam
	Body SubjectChange
}

func (s *Server) alterSubject(ctx context.Context, in *alterSubjectInput) (*noContent, error) {
	subject := in.parse()
	if subject.Name == "" { // the registry would change the config of the whole context
		return nil, registry.CodeInvalidSubject.Errorf("%.300q names a context; expected a subject", in.Subject)
	}
	// The registry also lets a producer confirm the current level without storing it, which only serializers need.
	if err := s.auth.Authorize(ctx, access.AlterConfigs, access.Subject(subject.String())); err != nil {
		return nil, err
	}
	return nil, s.broker.Registry().UpdateConfig(ctx, subject, registry.SubjectConfig{Compatibility: registry.Level(in.Body.Compatibility)})
}

type softDeleteSubjectInput struct {
	SubjectParam
	Version int32 `query:"version" minimum:"1" doc:"The version to delete. The default is all versions."`
}

func (s *Server) softDeleteSubject(ctx context.Context, in *softDeleteSubjectInput) (_ *noContent, err error) {
	if in.Version > 0 {
		_, err = s.broker.Registry().DeleteVersion(ctx, in.parse(), in.Version, false)
	} else {
		_, err = s.broker.Registry().DeleteSubject(ctx, in.parse(), false)
	}
	return nil, err
}
