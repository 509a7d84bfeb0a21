import { parse } from 'csv-parse/sync';

import { logitOf } from '#contract/inference/relevance.ts';
import { resolverOf } from '#contract/jobs/placeholders.ts';
import { isRecord, parseJson } from '#contract/json-value.ts';
import { parseSpelled } from '#contract/spelled-json.ts';
import { ifPossible } from '#runtime/errors.ts';

import { BATCH_ENDPOINTS, type CallableModel } from '../api/models.ts';
import { listed } from '../pack/amounts.ts';
import { badFlag } from '../run-flags/units.ts';
import { cellOf, type InputTable } from './input-table.ts';
import { type Failure, isCut, type ResponseBody } from './responses.ts';

/** Turns the options of `batches run --model` into the requests for a row, and their responses into cells. */

export interface QuestionFlags {
  readonly prompt: string;
  /** `COLUMN=QUESTION` */
  readonly ask?: readonly string[] | undefined;
  /** `COLUMN=A,B` */
  readonly choices?: readonly string[] | undefined;
  readonly query?: string | undefined;
  readonly maxTokens?: number | undefined;
  readonly truncate?: boolean | undefined;
}

export interface Cell {
  readonly text: string;
  readonly json: string;
}

/** One request for each row. */
export interface Question {
  readonly columns: readonly string[];
  /** The part of the request that decides the answer. */
  body(fill: (template: string) => string): object;
  /** The cells of a stored answer; undefined if it does not have the form that was asked for. */
  cells(answer: string): Cell[] | undefined;
}

export interface Questions {
  readonly endpoint: string;
  readonly all: readonly Question[];
  /** The other fields of each request. They are no part of its id. */
  readonly limits: { readonly max_tokens?: number; readonly truncate?: true | undefined };
}

/** The code of a failure that more tokens may fix. */
export const CUT = 'cut';
export const DEFAULT_MAX_TOKENS = 1024;
export const DEFAULT_COLUMN = 'answer';
/** The start of a JSON object, which may be abridged as `{...}`. Any other brace must be escaped or start a placeholder. */
const JSON_START = /^\{(\s*("[^"\n]*"|'[^'\n]*')\s*:|[\s.…]*\})/;

/**
 * An escaped character, `{{name}}`, `{name}`, or any other `{` or `{{`. Doubling cannot be the escape, because nested JSON ends with `}}`. A
 * prompt is no shell script, so `${price}` is a dollar sign and a placeholder.
 */
const BRACES = /\\([{}]|\\(?=\{))|\{\{ *([^{}]+?) *\}\}|\{([^{}]+)(?<!\\)\}|\{\{?/g;
const ESCAPING = 'JSON needs only single braces and quoted keys, and \\{ is a brace that starts no placeholder';

/** `schema` is the text of a JSON Schema. @throws GridError BAD_CONFIGURATION */
export function questionsOf({ id, kind: known }: CallableModel, flags: QuestionFlags, schema: string | undefined): Questions {
  const { prompt, ask = [], choices = [], query, maxTokens = DEFAULT_MAX_TOKENS } = flags;
  const truncate = flags.truncate === true || undefined;
  // Not every upstream reveals the kind of its models.
  const kind = known ?? (query === undefined ? 'chat' : 'rerank');
  if (kind === 'transcription') throw badFlag('--model', `${id} transcribes speech`, 'use `corpgrid transcribe`');
  if (kind !== 'rerank' && query !== undefined) throw badFlag('--query', `${id} is not a reranker`, 'put the text into the prompt');
  if (kind === 'embeddings' || kind === 'rerank') {
    const flag = ask.length > 0 ? '--ask' : choices.length > 0 ? '--choices' : schema === undefined ? undefined : '--schema';
    if (flag !== undefined) throw badFlag(flag, `${id} returns numbers, and cannot answer questions`, 'choose a chat model');
    if (kind === 'embeddings') return { endpoint: BATCH_ENDPOINTS.embeddings, all: [vectorQuestion(prompt)], limits: { truncate } };
    if (query === undefined) throw badFlag('--query', `${id} is a reranker, and needs a query`, 'give the text to compare each row with');
    if (prompt === '') throw badFlag('--prompt', 'a reranker needs the text to score', 'give its placeholder, such as {Text}');
    const body: Question['body'] = (fill) => ({ query: fill(query), documents: [fill(prompt)] });
    const cells: Question['cells'] = (text) => [{ text, json: text }];
    return { endpoint: BATCH_ENDPOINTS.rerank, all: [{ columns: ['score'], body, cells }], limits: { truncate } };
  }
  if (truncate) throw badFlag('--truncate', `${id} would lose the question at the end of a prompt`, 'omit this option');
  if (kind === 'text' && (choices.length > 0 || schema !== undefined))
    throw badFlag(
      choices.length > 0 ? '--choices' : '--schema',
      `${id} has no chat template, and only continues text`,
      'choose a chat model',
    );
  const allowed = new Map(choices.map((text) => pairOf(text, '--choices', 'team=billing,login')));
  if (allowed.size < choices.length) throw badFlag('--choices', 'a column has two lists', 'join them with a comma');
  const asked = ask.map((text) => pairOf(text, '--ask', 'team=Which team should answer?'));
  // Without a question, the prompt itself is one. The names of several columns tell theirs apart.
  if (asked.length === 0) for (const column of allowed.keys()) asked.push([column, allowed.size > 1 ? `${column}?` : '']);
  if (asked.length === 0 && schema === undefined) asked.push([DEFAULT_COLUMN, '']);
  const unknown = [...allowed.keys()].find((name) => !asked.some(([column]) => column === name));
  if (unknown !== undefined)
    throw badFlag('--choices', `no question has the column "${unknown}"`, `name one of: ${listed(asked.map(([column]) => column))}`);
  const all = asked.map(([column, question]) => {
    const text = [prompt, question].filter((part) => part !== '').join('\n\n');
    const values = allowed.get(column);
    return values === undefined ? textQuestion(text, column, kind) : schemaQuestion(text, choiceSchema(column, values), 'choice');
  });
  if (schema !== undefined) all.push(schemaQuestion(prompt, parseJson(schema)));
  const repeated = all.flatMap(({ columns }) => columns).find((column, at, columns) => columns.indexOf(column) !== at);
  if (repeated !== undefined) throw badFlag('--ask', `two answers have the column "${repeated}"`, 'give each its own name');
  return { endpoint: BATCH_ENDPOINTS[kind], all, limits: { max_tokens: maxTokens } };
}

function pairOf(text: string, flag: string, example: string): [column: string, value: string] {
  const [, column = '', value = ''] = (/^([^=]*)=(.*)$/s.exec(text) ?? []).map((part) => part.trim());
  if (column === '' || value === '') throw badFlag(flag, `"${text}" is not a column, "=" and a text`, `write it like ${example}`);
  return [column, value];
}

function choiceSchema(column: string, list: string): object {
  const records = ifPossible(() => parse(list, { trim: true, relax_quotes: true, relax_column_count: true }));
  if (records === undefined) throw badFlag('--choices', `"${column}" has a stray or unclosed quote`, 'write it like "Food, drink",Travel');
  const values = [...new Set(records.flat())].filter((value) => value !== '');
  if (values.length < 2) throw badFlag('--choices', `"${column}" has fewer than two choices`, 'separate them with commas');
  return { type: 'object', properties: { [column]: { type: 'string', enum: values } }, required: [column], additionalProperties: false };
}

function textQuestion(template: string, column: string, kind?: CallableModel['kind']): Question {
  // A model without a template would not end its answer.
  const inputOf = (content: string): object =>
    kind === 'text' ? { prompt: content, stop: ['\n'] } : { messages: [{ role: 'user', content }] };
  return {
    columns: [column],
    body: (fill) => ({ ...inputOf(fill(template)), temperature: 0 }),
    cells: (text) => [{ text, json: JSON.stringify(text) }],
  };
}

/** The top-level fields of a schema, with those of the schemas that it combines or refers to. */
function fieldsOf(root: unknown): string[] {
  const parts = new Set([root]);
  const memberOf = (value: unknown, key: string): unknown => (isRecord(value) ? value[key] : undefined);
  for (const part of parts) {
    const ref = memberOf(part, '$ref');
    if (typeof ref === 'string') parts.add(ref.split('/').slice(1).reduce(memberOf, root));
    for (const other of ['allOf', 'anyOf', 'oneOf'].flatMap((key) => memberOf(part, key))) parts.add(other);
  }
  return [...new Set([...parts].flatMap((part) => Object.keys(memberOf(part, 'properties') ?? {})))];
}

function schemaQuestion(template: string, schema: unknown, name = 'answer'): Question {
  const columns = fieldsOf(schema);
  if (columns.length === 0)
    throw badFlag('--schema', 'this is not the JSON Schema of an object with fields', 'write {"type": "object", "properties": {…}}');
  const format = { type: 'json_schema', json_schema: { name, schema, strict: true } };
  return {
    columns,
    body: (fill) => ({ ...textQuestion(template, '').body(fill), response_format: format }),
    cells(answer) {
      const record = ifPossible(() => parseSpelled(answer));
      if (!isRecord(record) || Object.keys(record).some((field) => !columns.includes(field))) return undefined;
      const values = columns.map((column) => (Object.hasOwn(record, column) ? record[column] : null));
      return values.map((value) => ({ text: cellOf(value), json: cellOf([value]).slice(1, -1) }));
    },
  };
}

function vectorQuestion(template: string): Question {
  return {
    columns: ['embedding'],
    // A quarter of the size of the numbers as text.
    body: (fill) => ({ input: fill(template), encoding_format: 'base64' }),
    cells(answer) {
      const text = JSON.stringify([...new Float32Array(Uint8Array.from(Buffer.from(answer, 'base64')).buffer)]);
      return [{ text, json: text }];
    },
  };
}

/** The answer in a response as it is stored, or why it is none. */
export function answerOf(body: ResponseBody, { limits }: Questions): string | Omit<Failure, 'where'> {
  const [choice] = body.choices ?? [];
  // A hosted model may spend its tokens on hidden reasoning, which the grid does not count.
  const hasText = Boolean(choice?.message?.content || choice?.message?.reasoning_content || choice?.text);
  const hasTokensLeft = hasText && (body.usage?.completion_tokens ?? Infinity) < (limits.max_tokens ?? 0);
  const isNoise = choice?.message?.reasoning_content === undefined;
  if (isCut(body) && hasTokensLeft)
    return {
      isNoise,
      isLasting: true,
      reason: 'the answer was cut at the end of the context, or after hidden reasoning; ask for a shorter one, or allow more tokens',
    };
  const isAmple = (limits.max_tokens ?? 0) >= DEFAULT_MAX_TOKENS;
  if (isCut(body)) return { code: CUT, isNoise: isNoise && isAmple, isLasting: true, reason: 'the answer was cut at the limit of tokens' };
  const score = body.results?.[0]?.relevance_score;
  // The server's own output is stored, because only the whole table shows whether one from 0 to 1 is a logit.
  const output = score !== undefined && body.converted_logits === true ? logitOf(score) : score;
  const answer = (choice?.message?.content ?? choice?.text)?.trim() ?? body.data?.[0]?.embedding ?? output ?? '';
  return answer === '' ? { isNoise, reason: 'the answer is empty' } : String(answer);
}

function bracesOf({ prompt, ask = [], query = '' }: QuestionFlags): RegExpExecArray[] {
  return [prompt, ...ask, query].flatMap((template) => [...template.matchAll(BRACES)]);
}

/** The placeholders that the options may use. */
export function placeholdersOf(flags: QuestionFlags): string[] {
  return bracesOf(flags).flatMap(([, , doubled, single]) => doubled ?? single ?? []);
}

/**
 * Returns a function that gives the filler of a row's placeholders. That returns '' if the row has no text for a template.
 *
 * @throws GridError BAD_CONFIGURATION if a placeholder is unknown or ambiguous, or a question has none of a row's contents
 */
export function rowFiller(
  { names, labels = [], rows }: InputTable,
  flags: QuestionFlags,
  questions: Questions,
): (row: number) => (text: string) => string {
  const all = [...names, 'shard', 'shards'];
  const resolve = resolverOf(all);
  // For files, `{Text}` more likely means a column of a table that was not read as one.
  const positionOf = (written: string): number => all.indexOf(labels.length > 0 ? written : (resolve(written) ?? written));
  const named = [...new Set(names)].filter((name) => name !== '').map((name) => `{${name}}`);
  const orTable = labels.length > 0 ? '; if the file is a table, give it as --csv, or say so in the form' : '';
  const fix = `write one of ${listed(named, 20)}${orTable}`;
  // Beside a column whose name starts like JSON, an example could be a mistyped placeholder.
  const allowsJson = !names.some((name) => JSON_START.test(`{${name}`));
  for (const { 0: whole, 1: escaped, 2: doubled, 3: single, input, index } of bracesOf(flags)) {
    const flag = input === flags.prompt ? '--prompt' : input === flags.query ? '--query' : '--ask';
    if (escaped === undefined && positionOf(doubled ?? single ?? whole) < 0 && !(allowsJson && JSON_START.test(input.slice(index))))
      throw badFlag(flag, `${whole} is not a placeholder of this table`, `${fix}. ${ESCAPING}`);
    const name = names[positionOf(doubled ?? single ?? whole)];
    if (name !== undefined && names.indexOf(name) !== names.lastIndexOf(name))
      throw badFlag(flag, `${whole} is ambiguous, because several columns are named "${name}"`, 'rename the one that is meant');
  }
  const varying = placeholdersOf({ prompt: (flags.choices ?? []).join() }).find((name) => positionOf(name) >= 0);
  if (varying !== undefined)
    throw badFlag(
      '--choices',
      `{${varying}} is a placeholder, but all rows have the same choices`,
      'list the options in the prompt, and their letters here',
    );
  const positionsIn = (prompt: string): number[] =>
    placeholdersOf({ prompt })
      .map(positionOf)
      .filter((at) => names[at] !== undefined);
  const isContent = (at: number): boolean => !labels.includes(names[at] ?? '');
  for (const question of questions.all) {
    const templates: string[] = [];
    question.body((template) => (templates[templates.length] = template));
    if (templates.flatMap(positionsIn).some(isContent)) continue;
    const problem = `the prompt for "${question.columns[0]}" has no placeholder for a row's contents, so the model would not see them`;
    throw badFlag('--prompt', problem, labels.length > 0 ? 'add {text}' : fix);
  }
  return (row) => {
    const values = [...names.map((_, at) => rows[row]?.values[at] ?? ''), String(row), String(rows.length)];
    const filled = (whole: string, escaped?: string, doubled?: string, single?: string): string =>
      escaped ?? values[positionOf(doubled ?? single ?? whole)] ?? whole;
    function isEmpty(positions: readonly number[]): boolean {
      const contents = positions.filter(isContent);
      return contents.length > 0 && contents.every((at) => values[at]?.trim() === '');
    }
    return (template) => (isEmpty(positionsIn(template)) ? '' : template.replaceAll(BRACES, filled));
  };
}
