export class Refused extends Error {
    fault;
    constructor(fault) {
        super(fault.sentence);
        this.fault = fault;
    }
}
let ahead = 0;
export const now = () => Date.now() + ahead;
export async function call(name, body = {}, idle = false) {
    const headers = { "content-type": "application/json", ...(idle ? { "tally-idle": "1" } : {}) };
    const answer = await fetch(`/api/${name}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(() => null);
    if (!answer)
        throw new Refused({ reason: "NO_ANSWER", sentence: "", facts: {} });
    if (answer.ok)
        return answer.json();
    const isOurs = answer.headers.get("content-type") === "application/json";
    throw new Refused(isOurs ? await answer.json() : { reason: String(answer.status), sentence: await answer.text(), facts: {} });
}
export async function hello(idle = false) {
    const answer = await call("hello", {}, idle);
    ahead = answer.time - Date.now();
    return answer;
}
export async function indexed(name, body, tell) {
    for (;;) {
        const answer = await call(name, body);
        if (answer.behind === 0)
            return answer;
        tell(answer.behind);
    }
}
