export class ApiError extends Error {
    body;
    constructor(body) {
        super(body.sentence);
        this.body = body;
    }
}
let clockOffsetMs = 0;
export const now = () => Date.now() + clockOffsetMs;
export async function call(name, body = {}, idle = false) {
    const headers = { "content-type": "application/json", ...(idle ? { "tally-idle": "1" } : {}) };
    const response = await fetch(`/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(() => null);
    if (!response)
        throw new ApiError({ reason: "NO_ANSWER", sentence: "", facts: {} });
    if (response.ok)
        return response.json();
    const isJson = response.headers.get("content-type") === "application/json";
    throw new ApiError(isJson ? await response.json() : { reason: String(response.status), sentence: await response.text(), facts: {} });
}
export async function fetchNodeInfo(idle = false) {
    const response = await call("hello", {}, idle);
    clockOffsetMs = response.time - Date.now();
    return response;
}
export async function callWhenIndexed(name, body, onProgress) {
    for (;;) {
        const response = await call(name, body);
        if (response.behind === 0)
            return response;
        onProgress(response.behind);
    }
}
