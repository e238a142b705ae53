package upload

import (
	"sync"
	"time"
)

// renewInterval is well below the shortest grace period, which is how long a deletion marker stays in the metadata.
const renewInterval = 250 * time.Millisecond

// Watch calls put, which writes the named object for the first time, and returns the checked index for the merge or the
// repair that commits it. The manifest already has the offsets of such an object, so the janitor may take it for an
// orphan as soon as it is in the bucket. Watch keeps renewing the index, so that the commit floor does not overtake a
// slow transfer.
func Watch(meta Metadata, name string, put func() error) (checkedIndex uint64, err error) {
	checkedIndex = meta.View().Index()
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(renewInterval):
				checkedIndex = meta.View().RenewCheckedIndex(name, checkedIndex)
			}
		}
	})
	err = put()
	close(done)
	wg.Wait()
	return checkedIndex, err
}
