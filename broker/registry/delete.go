package registry

import (
	"context"
	"fmt"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/events"
)

// DeleteSubject deletes the versions of a subject and returns their numbers. A soft delete hides them, but their IDs
// still resolve. A permanent delete requires a soft delete first, and also removes the subject's settings.
func (r *Registry) DeleteSubject(ctx context.Context, name Subject, permanent bool) ([]int32, error) {
	_, subject, err := r.open(ctx, access.Delete, name)
	if err != nil {
		return nil, err
	}
	var numbers []int32
	var deleted []Version
	_, err = r.change(ctx, subject, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		switch live, all := state.CountVersions(subject); {
		case all == 0:
			return nil, errSubjectNotFound(subject)
		case live == 0 && !permanent:
			return nil, CodeSubjectSoftDeleted.Errorf("subject %q is soft-deleted already; use permanent=true to remove it", subject)
		case live > 0 && permanent:
			return nil, CodeSubjectNotSoftDeleted.Errorf("subject %q must be soft-deleted before it is deleted permanently", subject)
		}
		numbers = versionNumbers(state, subject, Filter{Deleted: permanent})
		deleted = selectVersions(state, subject, Filter{Deleted: permanent})
		return deleteCommand(&metav1.DeleteSchemaVersions{Versions: numbers, Permanent: permanent, RemoveSettings: permanent}), checkWritable(state, subject)
	})
	return numbers, r.auth.AuditDestructive(ctx, err, deletion(subject, deleted), "delete subject %q%s", subject, events.If(permanent, " permanently"))
}

// DeleteVersion deletes one version, or the Latest, and returns its number.
func (r *Registry) DeleteVersion(ctx context.Context, name Subject, number int32, permanent bool) (int32, error) {
	_, subject, err := r.open(ctx, access.Delete, name)
	if err != nil {
		return 0, err
	}
	var deleted []Version
	_, err = r.change(ctx, subject, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		v, err := findVersion(state, subject, number, permanent || number != Latest)
		switch {
		case err != nil:
			return nil, err
		case v.Deleted && !permanent:
			return nil, CodeVersionSoftDeleted.Errorf("version %d of subject %q is soft-deleted already; use permanent=true to remove it", v.Number, subject)
		case !v.Deleted && permanent:
			return nil, CodeVersionNotSoftDeleted.Errorf("version %d of subject %q must be soft-deleted before it is deleted permanently", v.Number, subject)
		}
		// After a conflict, Latest must not move on: the first attempt may have succeeded.
		number, deleted = v.Number, []Version{v}
		return deleteCommand(&metav1.DeleteSchemaVersions{Versions: []int32{number}, Permanent: permanent}), checkWritable(state, subject)
	})
	return number, r.auth.AuditDestructive(ctx, err, deletion(subject, deleted),
		"delete version %d of subject %q%s", number, subject, events.If(permanent, " permanently"))
}

// deletion describes the deletion of versions for the audit log.
func deletion(subject Subject, versions []Version) auth.Destructive {
	parts := make([]string, len(versions))
	for i, v := range versions {
		parts[i] = fmt.Sprintf("version %d with ID %d", v.Number, v.ID)
	}
	return auth.Destructive{Resource: resourceOf(subject), Previous: strings.Join(parts, ", ")}
}

func deleteCommand(d *metav1.DeleteSchemaVersions) *metav1.ChangeSchemas {
	return &metav1.ChangeSchemas{Change: &metav1.ChangeSchemas_Delete{Delete: d}}
}
