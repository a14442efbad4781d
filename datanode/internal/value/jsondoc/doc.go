// Package jsondoc parses, reads and edits JSON documents in their stored form. It knows nothing about the store or
// about RESP.
//
// The stored form is compact JSON text, which Compact produces from a client's text:
//
//   - There is no white space between tokens.
//   - The members of an object keep their order, and their names are unique.
//   - Numbers are spelled as the client spelled them.
//   - A string has one spelling. Only the quotation mark, the backslash and control characters are escaped. Two strings
//     are therefore equal if and only if their bytes are.
//
// This is also the form in which Redis replies, so a read copies a part of the text, and a write splices it. No tree is
// built. The price is that finding a member means scanning the members before it.
package jsondoc
