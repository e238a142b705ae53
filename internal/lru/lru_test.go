package lru

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// requireHolds checks the keys, from the least to the most recently used, and their total size.
func requireHolds(t *testing.T, c *Cache[string, int], bytes int, keys ...string) {
	t.Helper()
	require.Equal(t, keys, c.entries.Keys())
	require.Equal(t, len(keys), c.entries.Len())
	require.Equal(t, bytes, c.Bytes())
}

func TestLeastRecentlyUsedValuesAreEvicted(t *testing.T) {
	c := New[string, int]()
	c.Add("a", 1, 2, 10)
	c.Add("b", 2, 3, 10)
	c.Add("c", 3, 5, 10)
	requireHolds(t, c, 10, "a", "b", "c")
	_, ok := c.Get("a")
	require.True(t, ok)
	c.Add("d", 4, 4, 10)
	requireHolds(t, c, 6, "a", "d")
	_, ok = c.Get("b")
	require.False(t, ok)
	c.Add("e", 5, 1, 5)
	requireHolds(t, c, 5, "d", "e")
}

func TestOversizedValueStaysUntilTheNextOne(t *testing.T) {
	c := New[string, int]()
	c.Add("a", 1, 1, 10)
	c.Add("large", 2, 11, 10)
	requireHolds(t, c, 11, "large")
	c.Add("b", 3, 1, 10)
	requireHolds(t, c, 1, "b")
}

func TestKeyKeepsItsValueUntilItIsRemoved(t *testing.T) {
	c := New[string, int]()
	c.Add("a", 1, 2, 10)
	c.Add("a", 2, 3, 10)
	value, _ := c.Get("a")
	require.Equal(t, 1, value)
	requireHolds(t, c, 2, "a")
	c.Remove("a")
	c.Remove("a")
	c.Add("a", 2, 3, 10)
	value, _ = c.Get("a")
	require.Equal(t, 2, value)
	requireHolds(t, c, 3, "a")
}
