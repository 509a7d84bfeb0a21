import { parseJson } from '#contract/json-value.ts';

/** Reads receipts from files as users save them: from the CLI, a browser, `curl -i`, PowerShell or a chat message. */

export const MAX_RECEIPT_BYTES = 256 * 1024 ** 2;

export type ReadReceipts = { readonly receipts: readonly unknown[] } | { readonly cause: string };

const HTTP_HEADERS = /^(?:HTTP\/[\d.]+ \d{3}[^\n]*\n(?:[^\r\n]+\r?\n)*\r?\n)+/;
const FENCED = /^```[a-z]*\r?\n([^]*)\n```$/;

export function readReceipts(bytes: Uint8Array): ReadReceipts {
  if (bytes[0] === 0x50 && bytes[1] === 0x4b) return { cause: 'it is a ZIP archive; extract receipts.json from it' };
  if (bytes[0] === 0x1f && bytes[1] === 0x8b) return { cause: 'it is compressed with gzip; extract it first' };
  const whole = new TextDecoder(encodingOf(bytes)).decode(bytes).trimStart().replace(HTTP_HEADERS, '').trim();
  const text = FENCED.exec(whole)?.[1] ?? whole;
  if (text === '') return { cause: 'it is empty' };
  if (!/^\s*[[{]/.test(text)) return { cause: 'it is not JSON' };
  const single = parseJson(text);
  const documents = single === undefined ? parseLines(text) : [single];
  if (documents === null) return { cause: 'it is not valid JSON; it may be cut off or edited' };
  const receipts = documents.flat();
  if (receipts.some(looksLikeReceipt)) return { receipts };
  const message = errorMessageOf(receipts[0]);
  return { cause: message === null ? 'it contains no receipt' : `it is an error response of the grid: ${message.slice(0, 200)}` };
}

/** Windows PowerShell redirects output as UTF-16. `TextDecoder` removes a byte order mark. */
function encodingOf([first, second]: Uint8Array): string {
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return 'utf-16be';
  return (first === 0xff && second === 0xfe) || second === 0 ? 'utf-16le' : 'utf-8';
}

/** One document per line, as `jq -c` writes them. */
function parseLines(text: string): unknown[] | null {
  const documents: unknown[] = [];
  for (const line of text.split('\n')) {
    if (line.trim() === '') continue;
    const parsed = parseJson(line);
    if (parsed === undefined) return null;
    documents.push(parsed);
  }
  return documents;
}

/** A damaged receipt must be reported as invalid, not ignored as another kind of file. */
function looksLikeReceipt(document: unknown): boolean {
  return (
    typeof document === 'object' &&
    document !== null &&
    ['manifest', 'manifestSignature', 'leaf', 'statement'].some((key) => key in document)
  );
}

function errorMessageOf(document: unknown): string | null {
  const isError = typeof document === 'object' && document !== null && 'code' in document && 'message' in document;
  return isError && typeof document.message === 'string' ? document.message : null;
}
