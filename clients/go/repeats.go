package tigertally

import (
	"context"
	"encoding/hex"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// The numbers of RepeatsCheck (forward.proto).
	repeatsCheckRequired = 1
	repeatsCheckSkipped  = 2
	// The field numbers of ExactContent.content and ForwardBody.repeats (content.proto).
	exactContentField = 2
	repeatsField      = 6
)

// checkRepeats checks a forward's Repeats as far as a lookup allows, because nodes of 0.3.0 ignore repeats_check.
func (c *Client) checkRepeats(ctx context.Context, signed *SignedForward) error {
	repeats, err := repeatsToCheck(signed.Request.Bytes())
	if err != nil {
		return usage("the request is not a signed forward")
	}
	if len(repeats) == 0 {
		return nil
	}
	earlier, err := c.completed(ctx, hex.EncodeToString(repeats))
	if err != nil {
		return err
	}
	if earlier != nil && earlier.Action == "forward" && earlier.Key == signed.Domain {
		return nil
	}
	// Once this forward is sent, the call only fetches its outcome, which an error here would hide.
	if own, err := c.completed(ctx, signed.RequestID); err != nil || own != nil {
		return err
	}
	return usage("Repeats must name a forward that was sent in this token domain, and is not archived. " +
		"Compare the ID with your records, and set SkipRepeatsCheck only if a restore has lost that forward")
}

// repeatsToCheck returns the ID that an encoded ForwardRequest repeats, or nil if there is none or the check is skipped.
func repeatsToCheck(encoded []byte) ([]byte, error) {
	request, err := contract.Decode("ForwardRequest", encoded)
	if err != nil || request.Enum("repeats_check") == repeatsCheckSkipped {
		return nil, err
	}
	body, err := contract.Decode("IntentBody", request.Message("intent").Bytes("payload"))
	if err != nil {
		return nil, err
	}
	return contract.NumberedField(contract.NumberedField(body.Bytes("content"), exactContentField), repeatsField), nil
}

// completed returns a request, or nil if it does not exist or is not completed.
func (c *Client) completed(ctx context.Context, requestID string) (*Request, error) {
	request, err := c.Request(ctx, requestID)
	if refusalIn(err).Reason == "REQUEST_NOT_FOUND" || err == nil && request.State != StateCompleted {
		return nil, nil
	}
	return request, err
}
