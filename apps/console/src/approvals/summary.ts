import type { PendingRequest } from "../api.js";
import { formatTotal } from "./payment.js";

export const linkTo = ({ tenant, id }: { tenant: string; id: string }): string => `#request/${tenant}/${id}`;
export const summarize = (request: PendingRequest): string => formatTotal([request]);
