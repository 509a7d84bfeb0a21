import { isQuantity } from '#contract/csv.ts';

/** Reads the numbers in a text that is neither JSON nor a table. */

/** The field of a result that is one value. */
export const VALUE_FIELD = 'result';

/** `test accuracy: 0.1`, or `loss=0.1`. A phrase before `=`, as in `Running with n = 1`, is a message. */
const LABELLED = /^(?:(\p{L}[\p{L}\p{N}_.@/()-]*(?: [\p{L}\p{N}_.@/()-]+){0,3}) *:|(\p{L}[\p{L}\p{N}_.@/-]*) *=)\s*(\S+(?: %)?)$/u;
const MAX_LINE_LENGTH = 2_000;

const isValue = (text: string): boolean => isQuantity(text) || /^[-+]?(nan|inf(inity)?)$/i.test(text);

/** The labelled numbers of a line, such as `loss: 0.3, accuracy: 91%`. Null if the line has anything else. */
export function labelledNumbers(line: string): [name: string, value: string][] | null {
  if (line.length > MAX_LINE_LENGTH) return null;
  const parts = line
    .trim()
    .replaceAll(/\s+/g, ' ')
    .split(/\s*[,;|]\s*(?=\p{L})|(?<=[:=] *[-+]?[\d.][\d.,e+%-]*)\s+(?=\p{L})/u);
  const pairs = parts.flatMap((part): [string, string][] => {
    const [, phrase, word = '', value = ''] = LABELLED.exec(part) ?? [];
    return isValue(value) ? [[phrase ?? word, value]] : [];
  });
  return pairs.length === parts.length ? pairs : null;
}

/**
 * Labelled numbers become fields, and the last of one name counts. Each of the last lines that is a number gives a record with it.
 * Otherwise the text itself is the result, unless the fields have all of it, or it is longer than `maxLength`. Null if nothing is left.
 */
export function textRecords(text: string, maxLength: number): Map<string, string>[] | null {
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  const numbers = lines.slice(lines.findLastIndex((line) => !isValue(line.trim())) + 1);
  const labelled = lines.map(labelledNumbers);
  const pairs = labelled.flatMap((each) => each ?? []);
  const fields = new Map(pairs);
  if (numbers.length > 0 && numbers.length * fields.size <= maxLength)
    return numbers.map((number) => new Map(fields).set(VALUE_FIELD, number.trim()));
  const hasMore = labelled.includes(null) || fields.size < pairs.length;
  if (hasMore && text.length <= maxLength && !fields.has(VALUE_FIELD)) fields.set(VALUE_FIELD, text);
  return fields.size === 0 ? null : [fields];
}
