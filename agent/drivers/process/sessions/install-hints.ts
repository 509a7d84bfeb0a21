const PREINSTALL = 'Start the session with --pip PACKAGE';
const NO_INDEX = `pip could not reach its package index. ${PREINSTALL}, or with --allow-host pypi.org --allow-host files.pythonhosted.org if an admin and the machine’s owner allow those hosts`;

/** Each row has a text that is quick to search for, a pattern for the error that starts with it, and the hint. */
const FAILURES = [
  ['after connection broken by', /^(?!.*SSLError).*\/simple\//, NO_INDEX],
  ['Failed to fetch: `http', /^.*\/simple\//, NO_INDEX],
  [
    'There was a problem confirming the ssl certificate',
    /CERTIFICATE_VERIFY_FAILED/,
    `pip does not trust the certificate of its package index. ${PREINSTALL}, or give pip the machine’s authorities, as with --cert /etc/ssl/certs/ca-certificates.crt`,
  ],
  ['This environment is externally managed', /^/, `pip may not change the machine’s Python. ${PREINSTALL}`],
] as const;
const MAX_ERROR_BYTES = 600;

/**
 * Returns a function that takes the output of a session, and warns once about each kind of failed installation in it. A notebook shows
 * pip's errors only in the browser, so the output includes what the session sends through its ports.
 */
export function watchInstalls(warn: (text: string) => void): (bytes: Uint8Array) => void {
  const given = new Set<string>();
  return (bytes) => {
    const output = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    for (const [start, pattern, hint] of FAILURES) {
      const at = given.has(hint) ? -1 : output.indexOf(start);
      if (at < 0 || !pattern.test(output.toString('latin1', at, at + MAX_ERROR_BYTES))) continue;
      given.add(hint);
      warn(`warning: ${hint}`);
    }
  };
}
