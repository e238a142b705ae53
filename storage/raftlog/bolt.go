package raftlog

import (
	"errors"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/streamhouse/streamhouse/internal/disk"
)

const boltName = "raft.db"

var errKeyNotFound = raftboltdb.ErrKeyNotFound

// OpenBolt opens a store that is backed by raft-boltdb.
func OpenBolt(cfg Config) (*Store, error) {
	s, err := newStore(cfg, boltName)
	if err != nil {
		return nil, err
	}
	b := &boltBackend{path: s.stableFile, disk: s.cfg.Disk}
	err = guard(b.path, func() (err error) {
		b.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: b.path, MsgpackUseNewTimeFormat: true})
		return err
	})
	if err != nil {
		return nil, errors.Join(corrupt(b.path, 0, err), s.durable.close())
	}
	// Sync the file and its directory, in case the file was just created.
	return s.finishOpen(b, errors.Join(disk.Sync(b.path), disk.Sync(filepath.Dir(b.path))))
}

// boltBackend implements backend with raft-boltdb.
type boltBackend struct {
	*raftboltdb.BoltStore
	path string
	disk Disk
}

var _ backend = (*boltBackend)(nil)

// StoreLogs implements backend.
func (b *boltBackend) StoreLogs(logs []*raft.Log) error {
	if err := b.disk.Commit(b.path); err != nil {
		return err
	}
	return b.BoltStore.StoreLogs(seal(logs))
}

// DeleteRange implements backend.
func (b *boltBackend) DeleteRange(from, to uint64) error {
	if err := b.disk.Commit(b.path); err != nil {
		return err
	}
	return b.BoltStore.DeleteRange(from, to)
}

// removeSpares implements backend.
func (*boltBackend) removeSpares() error { return nil }

// eraseNext implements backend. The metadata group's log holds no records, so nothing needs to be erased.
func (*boltBackend) eraseNext() (bool, error) { return true, nil }

// Set implements backend.
func (b *boltBackend) Set(key, value []byte) error {
	if err := b.disk.Commit(b.path); err != nil {
		return err
	}
	return b.BoltStore.Set(key, value)
}

// file implements backend.
func (b *boltBackend) file(uint64) string { return b.path }

// files implements backend.
func (b *boltBackend) files() []string { return []string{b.path} }

// visit implements backend.
func (b *boltBackend) visit(first, last uint64, fn func(index uint64, e scannedEntry) error) error {
	for index := first; index <= last; index++ {
		var l raft.Log // must be fresh, because the decoder does not reset missing fields
		if err := b.GetLog(index, &l); err != nil {
			return corrupt(b.path, index, err)
		}
		if reason := unseal(&l, index); reason != "" {
			return &CorruptError{File: b.path, Index: index, Reason: reason}
		}
		if err := fn(index, scannedEntry{term: l.Term, bytes: logBytes(&l)}); err != nil {
			return err
		}
	}
	return nil
}
