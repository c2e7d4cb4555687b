package change

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode"
	"unicode/utf8"

	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

var statuses = map[Code]int{
	Invalid:      http.StatusBadRequest,
	Unauthorized: http.StatusUnauthorized,
	Forbidden:    http.StatusForbidden,
	NotFound:     http.StatusNotFound,
	Conflict:     http.StatusConflict,
	TooLarge:     http.StatusRequestEntityTooLarge,
	TooMany:      http.StatusTooManyRequests,
	Unavailable:  http.StatusServiceUnavailable,
}

// Status returns the status of HTTP for a code.
func (c Code) Status() int {
	if status, known := statuses[c]; known {
		return status
	}
	return http.StatusInternalServerError
}

// CodeOf returns the code for a status of HTTP.
func CodeOf(status int) Code {
	for code, its := range statuses {
		if its == status {
			return code
		}
	}
	switch {
	case status < http.StatusInternalServerError:
		return Invalid
	case status == http.StatusInternalServerError:
		return Internal
	}
	return Unavailable
}

func invalid(field, format string, args ...any) *Problem {
	return &Problem{Code: Invalid, Field: field, Message: Sentence(fmt.Sprintf(format, args...))}
}

// ProblemOf returns the problem for the error of a verb.
func ProblemOf(err error) *Problem {
	p := &Problem{Code: Internal, Message: outcome.ReasonOf(err, "").Detail}
	var explained *outcome.Explained
	var scope repo.ScopeError
	switch exit := outcome.Exit(err); {
	case errors.As(err, &scope):
		p.Code = Forbidden
	case errors.Is(err, store.ErrTransient), errors.Is(err, store.ErrDenied), errors.Is(err, context.Canceled),
		exit == outcome.ExitDeferred:
		p.Code = Unavailable
	case errors.As(err, &explained):
		p = &Problem{Code: Conflict, Message: explained.Plain, Field: string(explained.Input)}
		if explained.Input != outcome.NoInput {
			p.Code = Invalid
		}
	// Args has checked all that does not depend on the deployment.
	case exit == outcome.ExitUsage, exit == outcome.ExitConfig, outcome.IsRefused(err), errors.Is(err, store.ErrConflict):
		p.Code = Conflict
	}
	p.Message = Sentence(p.Message)
	return p
}

// openings are words that begin a message and are unlikely to be a name, which must stay as it is.
var openings = strings.Fields("a all an another can't no nobody none nothing only some somebody the there these this " +
	"it since with you your")

// Sentence returns the text of an error or a notice as a sentence for a page.
func Sentence(text string) string {
	if text = strings.TrimSpace(text); text == "" {
		return ""
	}
	first, _, _ := strings.Cut(text, " ")
	for _, word := range openings {
		if first == word {
			text = string(unicode.ToUpper(rune(text[0]))) + text[1:]
		}
	}
	if last, _ := utf8.DecodeLastRuneInString(text); !strings.ContainsRune(".?!", last) {
		text += "."
	}
	return text
}
