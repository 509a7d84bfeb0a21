import { MAX_SECRET_BYTES } from '#contract/api/secrets.ts';
import { GridError } from '#runtime/errors.ts';

/** The longest value in UTF-16, with a byte order mark and a line break. */
const MAX_INPUT_BYTES = 2 * (MAX_SECRET_BYTES + 3);
const UTF16_BY_MARK: Readonly<Record<string, string>> = { fffe: 'utf-16le', feff: 'utf-16be' };

/**
 * Reads the value of a secret from a pipe or a file, without the line break that `echo` adds and the byte order mark that Notepad and
 * PowerShell add. No message quotes the value.
 *
 * @throws GridError BAD_REQUEST, TOO_LARGE
 */
export async function readPipedSecret(input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<string> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of input) {
    bytes = Buffer.concat([bytes, chunk]);
    if (bytes.length > MAX_INPUT_BYTES) throw tooLarge();
  }
  const value = decode(bytes).replace(/\r?\n$/, '');
  if (Buffer.byteLength(value) > MAX_SECRET_BYTES) throw tooLarge();
  return value;
}

function tooLarge(): GridError {
  return new GridError('TOO_LARGE', `the secret exceeds ${MAX_SECRET_BYTES} bytes`, { fix: 'store a key that decrypts the larger file' });
}

function decode(bytes: Buffer): string {
  try {
    return new TextDecoder(UTF16_BY_MARK[bytes.toString('hex', 0, 2)] ?? 'utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new GridError('BAD_REQUEST', 'the value is not UTF-8 text', { fix: 'save it as UTF-8, or encode binary data in base64' });
  }
}
