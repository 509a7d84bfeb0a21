/** The start of a job's id, which messages show and every command accepts. */
export const SHORT_ID = /^[\da-f]{8}$/;

/** Only a random or hashed UUID is shortened: other ids that a client has chosen may all start alike. */
export function shortId(id: string): string {
  return /^[\da-f]{8}-[\da-f]{4}-[48]/.test(id) ? id.slice(0, 8) : id;
}
