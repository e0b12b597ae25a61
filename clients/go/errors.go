package tigertally

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tigertally.example/tigertally/internal/contract"
)

// UsageError reports a wrong profile or argument. Nothing was sent.
type UsageError struct{ Message string }

func (e *UsageError) Error() string { return "tigertally: " + e.Message }

func usage(format string, arguments ...any) error {
	return &UsageError{fmt.Sprintf(format, arguments...)}
}

// IntentSignerError reports that the signer of [Profile.WithIntentSigner] gave no valid signature. An earlier call may
// have sent the request, so keep its ID.
type IntentSignerError struct {
	// Err is matched by [errors.Is], but not by [errors.As]: the signer may call another cluster, whose refusal says
	// nothing about this request.
	Err error
}

func (e *IntentSignerError) Error() string {
	return fmt.Sprintf("tigertally: the intent signer failed: %v; repeat the call with the same request ID", e.Err)
}

// Is supports [errors.Is].
func (e *IntentSignerError) Is(target error) bool { return errors.Is(e.Err, target) }

// WrongAnswerError reports a response that does not match the request or the pinned key. If the pin is right, notify
// the cluster's operators.
type WrongAnswerError struct {
	Message   string
	RequestID string
}

func (e *WrongAnswerError) Error() string {
	return "tigertally: wrong answer: " + e.Message + aboutRequest(e.RequestID)
}

func wrongAnswer(requestID, format string, arguments ...any) error {
	return &WrongAnswerError{fmt.Sprintf(format, arguments...), requestID}
}

func wrongSignature(requestID, subject, key string) error {
	const format = "the result is not a signature over this %s by the pinned key %s; the nodes may have signed it, " +
		"so compare the pin with `tally key show %[2]s` before you try again"
	return wrongAnswer(requestID, format, subject, key)
}

func aboutRequest(id string) string {
	if id == "" {
		return ""
	}
	return " (request " + id + ")"
}

// RefusedError reports that the nodes did not carry out a call. With [errors.As], it also matches [DeniedError],
// [NeedsApprovalError] or [UnavailableError] if it belongs to that class. If the caller's context has ended,
// [errors.Is] matches the context's error.
type RefusedError struct {
	// Reason is a stable error code, such as POLICY_DENIED. It is UNREACHABLE if no node responded.
	Reason string
	// ExactReason is the most specific error code, such as CVV_MISSING. Reason is its category.
	ExactReason string
	Description string
	// Metadata has details, such as the rule that denied the request.
	Metadata map[string]string
	// Endpoint is the node that refused, if the error is from one node.
	Endpoint string
	// RequestID has 32 hex digits. It is empty if the call concerns no request.
	RequestID string

	class      class
	isRetried  bool
	retryAfter time.Duration
	cause      error
}

// DeniedError reports that a rule, a limit, a freeze or an approver denied the request.
type DeniedError struct{ *RefusedError }

// NeedsApprovalError reports that the request is pending approval. To get its result, repeat the call with
// [WithRequestID] and the error's RequestID.
type NeedsApprovalError struct{ *RefusedError }

// UnavailableError reports that a node or an HSM is unavailable. The request may still be carried out, so repeat the
// call with [WithRequestID] and the error's RequestID.
type UnavailableError struct{ *RefusedError }

// These errors match the outcomes of [Client.Forward] with [errors.Is].
var (
	// ErrNotSent means that the processor was unreachable, so the same [SignedForward] may be sent again.
	ErrNotSent = errors.New("tigertally: the forward was not sent")
	// ErrForwardInDoubt means that the processor may have received the request. Look up the payment there.
	ErrForwardInDoubt = errors.New("tigertally: the outcome of the forward is unknown")
)

// class is a class of errors, as reasons.json names it.
type class string

const (
	classDenied      class = "denied"
	classApproval    class = "approval"
	classUnavailable class = "unavailable"
	classOther       class = "other"
)

func (e *RefusedError) Error() string {
	text := fmt.Sprintf("tigertally: %s: %s", e.ExactReason, e.Description)
	for _, name := range slices.Sorted(maps.Keys(e.Metadata)) {
		text += fmt.Sprintf(" %s=%q", name, e.Metadata[name])
	}
	if e.cause != nil {
		text += ": " + e.cause.Error()
	}
	return text + aboutRequest(e.RequestID)
}

func (e *RefusedError) Unwrap() error { return e.cause }

// Is supports [errors.Is].
func (e *RefusedError) Is(target error) bool {
	return target == ErrNotSent && e.ExactReason == "NOT_SENT" ||
		target == ErrForwardInDoubt && e.ExactReason == "FORWARD_IN_DOUBT"
}

// As supports [errors.As].
func (e *RefusedError) As(target any) bool {
	if denied, ok := target.(**DeniedError); ok && e.class == classDenied {
		*denied = &DeniedError{e}
	} else if pending, ok := target.(**NeedsApprovalError); ok && e.class == classApproval {
		*pending = &NeedsApprovalError{e}
	} else if unavailable, ok := target.(**UnavailableError); ok && e.class == classUnavailable {
		*unavailable = &UnavailableError{e}
	} else if refused, ok := target.(**RefusedError); ok {
		*refused = e
	} else {
		return false
	}
	return true
}

// refusalIn returns the refusal in an error. For nil or any other error, it returns one with no reason and no class.
func refusalIn(err error) *RefusedError {
	refused := &RefusedError{}
	errors.As(err, &refused)
	return refused
}

// annotate adds the request ID to an error, and the context's error if that has ended the call.
func annotate(ctx context.Context, err error, requestID string) error {
	refused := refusalIn(err)
	refused.RequestID = requestID
	if refused.class == classUnavailable || refused.class == classApproval {
		refused.cause = contextError(ctx)
	}
	var wrong *WrongAnswerError
	if errors.As(err, &wrong) {
		wrong.RequestID = requestID
	}
	return err
}

// contextError is ctx.Err, except that it does not lag behind the deadline, which a node can report first.
func contextError(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok && ctx.Err() == nil && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

func refusal(reason, description string, metadata map[string]string) *RefusedError {
	name, isRetried := contract.Reason(reason)
	e := &RefusedError{Reason: reason, Description: description, Metadata: metadata, isRetried: isRetried}
	e.ExactReason, e.class = cmp.Or(metadata["exact_reason"], reason), cmp.Or(class(name), classOther)
	if reason == "REQUEST_ID_CONFLICT" {
		// The node advises to generate a new ID, which could pay twice.
		e.Description = "This request ID belongs to an earlier request, which may have been carried out or may still be. " +
			"Look it up. Use a new ID for the same operation only after its cancellation has succeeded."
	}
	// These are never retried. After a further attempt that got no response, NOT_SENT would no longer be true.
	switch e.ExactReason {
	case "NOT_SENT":
		e.class, e.isRetried = classUnavailable, false
	case "FORWARD_IN_DOUBT":
		e.class, e.isRetried = classOther, false
	}
	return e
}

func unreachable(cause, endpoint string) *RefusedError {
	const advice = "check that the nodes are running and that the profile's TLS certificates belong to this cluster"
	e := refusal("UNREACHABLE", fmt.Sprintf("%s: %s; %s", cmp.Or(endpoint, "the cluster"), cause, advice), nil)
	e.Endpoint, e.class, e.isRetried = endpoint, classUnavailable, true
	return e
}

// fromStatus converts a failed gRPC call. A known reason overrides the status code, which a proxy may have set.
func fromStatus(err error, endpoint string) *RefusedError {
	failure, info, retry := status.Convert(err), &errdetails.ErrorInfo{}, &errdetails.RetryInfo{}
	for _, detail := range failure.Details() {
		if found, ok := detail.(*errdetails.ErrorInfo); ok && found.Domain == "tally" {
			info = found
		} else if found, ok := detail.(*errdetails.RetryInfo); ok {
			retry = found
		}
	}
	code := failure.Code()
	isRetried := slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Aborted}, code)
	if info.Reason == "" && (isRetried || code == codes.Canceled) {
		return unreachable(failure.Message(), endpoint)
	}
	e := refusal(cmp.Or(info.Reason, rpccode.Code(code).String()), failure.Message(), info.Metadata)
	e.Endpoint = endpoint
	if known, _ := contract.Reason(info.Reason); known != "" {
		e.retryAfter = retry.RetryDelay.AsDuration()
		return e
	}
	e.class, e.isRetried = classOther, isRetried
	if code == codes.PermissionDenied || code == codes.Unauthenticated {
		e.class = classDenied
	} else if isRetried || code == codes.ResourceExhausted {
		e.class = classUnavailable
	}
	return e
}
