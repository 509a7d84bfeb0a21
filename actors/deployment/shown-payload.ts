const MAX_LENGTH = 10_000;

/** A payload as text for people. A structured clone (`~DATA PREVIEW`) is untrusted and never deserialized here, so its preview is shown. */
export function shownPayload(payload: string): string {
  if (!payload.startsWith('~')) return payload.slice(0, MAX_LENGTH);
  const start = payload.indexOf(' ') + 1;
  return start === 0 ? '(too large to show)' : payload.slice(start, start + MAX_LENGTH);
}
