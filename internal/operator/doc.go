// Package operator has no code of its own. Its tests use the packages below it together, on a real store.
package operator
