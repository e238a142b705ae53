// Package page reads and writes the pages that hold the sealed entries of the manifest; see fsm.Segment.Sealed.
//
// A page is stored twice, because nothing else describes its part of the history without reading every object. The
// metadata knows only the first name. [Read] and [Write] work on whole pages, for the code that changes the manifest. A
// [Cache] resolves page references for readers.
package page
