import { isQuantity } from '#contract/csv.ts';

/** Reads the numbers in a text that is neither JSON nor a table. */

/** The field of a result that is one value. */
export const VALUE_FIELD = 'result';

/** `test accuracy: 0.1`, or `loss=0.1`. A phrase before `=`, as in `Running with n = 1`, is a message. */
const LABELLED = /^(?:(\p{L}[\p{L}\p{N}_.@/()-]*(?: [\p{L}\p{N}_.@/()-]+){0,3}) *:|(\p{L}[\p{L}\p{N}_.@/-]*) *=)\s*(\S+(?: %)?)$/u;
/** The same, among other text, and with any value. */
const MENTIONED = /(\p{L}[\p{L}\p{N}_.@/()-]{0,99}(?: [\p{L}\p{N}_.@/()-]{1,99}){0,3}) *[:=] *(?=(\S*(?: %| \d\S*)?))/gu;
const MAX_LABELS = 500;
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

/** The labels in a line that also has other text, as in `loss: 0.1 (best)`. A value that is no number is empty. */
function mentionedValues(line: string): [name: string, value: string][] {
  return Array.from(line.slice(-MAX_LINE_LENGTH).matchAll(MENTIONED), ([, name = '', token = '']) => {
    const value = token.replace(/[,;|]\p{L}.*|[,;|.)\]]+$/u, '');
    return [name, isValue(value) ? value : ''];
  });
}

/** The labelled numbers of these lines, with the last value of each name. */
export function labelledFields(lines: readonly string[]): Map<string, string> {
  const fields = new Map<string, string>();
  for (const line of lines) {
    const labelled = labelledNumbers(line);
    for (const [name, value] of labelled ?? (fields.size === 0 ? [] : mentionedValues(line))) {
      // A counter is no part of the name, as in `step 2 loss=0.1`.
      const known =
        labelled === null ? [name, name.replace(/^(step|epoch|iter(ation)?) \d[\d/]* /i, '')].find((each) => fields.has(each)) : name;
      if (known !== undefined) fields.set(known, value);
    }
  }
  if (fields.size <= MAX_LABELS) return fields;
  // So many labels count something, as in `Epoch 7: 0.5`.
  return new Map([...fields].filter(([name]) => !/\d/.test(name)));
}

/** The record with further fields. One whose name is taken gets a number. */
export function withFields(record: ReadonlyMap<string, string>, fields: ReadonlyMap<string, string>): Map<string, string> {
  const joined = new Map(record);
  for (const [name, value] of fields) joined.set(joined.has(name) ? `${name}_2` : name, value);
  return joined;
}

/**
 * Labelled numbers become fields. Each of the last lines that is a number gives a record with it. Otherwise the text itself is the result,
 * unless the fields have all of it, or it is longer than `maxLength`. Null if nothing is left.
 */
export function textRecords(
  text: string,
  maxLength: number,
  columnsOf: (labels: string[]) => readonly string[] | null,
): Map<string, string>[] | null {
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  const numbers = lines.slice(lines.findLastIndex((line) => !isValue(line.trim())) + 1);
  const pairs = [...labelledFields(lines)];
  const columns = pairs.length === 0 ? [] : columnsOf(pairs.map(([label]) => label));
  const fields = new Map(columns?.map((name, n) => [name, pairs[n]?.[1] ?? '']));
  const [only] = columns === null && pairs.length === 1 && numbers.length === 0 ? pairs : [];
  if (only !== undefined) return [fields.set('label', only[0]).set(VALUE_FIELD, only[1])];
  if (numbers.length > 0 && numbers.length * fields.size <= maxLength)
    return numbers.map((number) => withFields(fields, new Map([[VALUE_FIELD, number.trim()]])));
  const labelled = lines.map(labelledNumbers);
  const hasMore = labelled.includes(null) || fields.size < labelled.flat().length;
  if (hasMore && text.length <= maxLength && !fields.has(VALUE_FIELD)) fields.set(VALUE_FIELD, text);
  return fields.size === 0 ? null : [fields];
}
