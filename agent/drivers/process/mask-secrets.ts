import { MIN_SECRET_BYTES } from '#contract/api/secrets.ts';

/** Replaces the values of secrets in a stream. It guards against accidents: a program can always encode a value in some other way. */

const MASK = Buffer.from('***');
/** Shorter parts of a value, such as the lines with the braces of a JSON file, are too common to mask. */
const MIN_PART_LENGTH = 8;
const NOTHING = Buffer.alloc(0);
/** `openssl base64` and `base64` break their lines after 64 and 76 characters. */
const BASE64_LINES = [/.{64}(?=.)/g, /.{76}(?=.)/g];

/**
 * The base64 digits that depend on the value alone, when `offset` other bytes precede it and more follow, such as the line break of `echo`.
 */
function base64Of(value: string, offset: number): string {
  const bytes = Buffer.concat([Buffer.alloc(offset), Buffer.from(value)]);
  return bytes.toString('base64').slice(Math.ceil((offset * 4) / 3), Math.floor((bytes.length * 4) / 3));
}

/** A value as programs commonly print it: as it is, line by line, in JSON, in a URL and in base64. */
function formsOf(value: string): string[] {
  const lines = value.split('\n').map((line) => line.trim());
  const json = JSON.stringify(value).slice(1, -1);
  const url = encodeURIComponent(value.toWellFormed());
  const base64 = base64Of(value, 0);
  // In `Authorization: Basic`, a name of any length precedes the value.
  const parts = [...lines, base64Of(value, 1), base64Of(value, 2)].filter(({ length }) => length >= MIN_PART_LENGTH);
  const wrapped = BASE64_LINES.map((line) => base64.replaceAll(line, '$&\n'));
  // Python escapes all non-ASCII characters in JSON, and its `urlencode` writes a space as a plus sign and escapes more punctuation.
  const asciiJson = json.replaceAll(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  const form = url.replaceAll('%20', '+').replaceAll(/[!'()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`);
  return [value, ...parts, json, asciiJson, url, form, base64, ...wrapped];
}

export interface Masker {
  /** Returns the bytes with secrets masked. Bytes that may be the start of a secret are held back until the next call. */
  write(bytes: Uint8Array): Uint8Array;
  /** Call at the end of the stream. Returns the bytes that `write` still held back. */
  end(): Uint8Array;
}

export function createMasker(values: readonly string[]): Masker {
  const forms = [...new Set(values.flatMap(formsOf))].map((form) => Buffer.from(form)).filter(({ length }) => length >= MIN_SECRET_BYTES);
  let buffered: Buffer = NOTHING;
  /** This many of the held bytes belong to a value whose mask has been passed on. */
  let covered = 0;

  /** Masks and returns `text` up to `until`. Values that overlap share one mask. */
  function release(text: Buffer, until: number): Buffer {
    const parts: Buffer[] = [];
    let at = covered;
    for (const [start, end] of matchesIn(text, forms)) {
      if (start >= until) break;
      if (start >= at) parts.push(text.subarray(at, start), MASK);
      at = Math.max(at, end);
    }
    buffered = Buffer.from(text.subarray(until));
    covered = Math.max(0, at - until);
    return Buffer.concat([...parts, text.subarray(Math.min(at, until), until)]);
  }

  return {
    write(bytes) {
      if (forms.length === 0) return bytes;
      const text = Buffer.concat([buffered, bytes]);
      return release(text, Math.min(...forms.map((form) => unfinishedAt(text, form))));
    },
    end: () => release(buffered, buffered.length),
  };
}

function matchesIn(text: Buffer, forms: readonly Buffer[]): (readonly [start: number, end: number])[] {
  const matches: [number, number][] = [];
  for (const form of forms) {
    for (let at = text.indexOf(form); at >= 0; at = text.indexOf(form, at + 1)) matches.push([at, at + form.length]);
  }
  return matches.sort(([a], [b]) => a - b);
}

/** The start of the longest suffix of `text` that is a proper prefix of `form`; the length of `text` if there is none. */
function unfinishedAt(text: Buffer, form: Buffer): number {
  const first = form.subarray(0, 1);
  for (let at = text.indexOf(first, Math.max(0, text.length - form.length + 1)); at >= 0; at = text.indexOf(first, at + 1)) {
    if (text.compare(form, 0, text.length - at, at) === 0) return at;
  }
  return text.length;
}

export function maskText(text: string, values: readonly string[]): string {
  const masker = createMasker(values);
  return Buffer.concat([masker.write(Buffer.from(text)), masker.end()]).toString();
}
