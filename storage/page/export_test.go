package page

const MaxDownloads = maxDownloads

// SizeBytes returns the memory of the cached pages and blocks.
func (c *Cache) SizeBytes() int { return c.pages.Bytes() + c.blocks.Bytes() }

// EvictPage evicts a whole page, and keeps its blocks.
func (c *Cache) EvictPage(name string) { c.pages.Remove(name) }
