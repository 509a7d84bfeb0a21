/** What a machine signs to prove that it holds the key which it enrols. */
export function enrolBytes({ token, publicKey, name }: { token: string; publicKey: string; name: string }): Uint8Array {
  // A JSON array of strings is unambiguous, so different enrolments never have the same bytes.
  return new TextEncoder().encode(`corpgrid.enrol.v1\0${JSON.stringify([token, publicKey, name])}`);
}
