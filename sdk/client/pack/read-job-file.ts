import { type Document, isAlias, isCollection, isPair, isScalar, LineCounter, visit } from 'yaml';

import { isRecord } from '#contract/json-value.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

import { parseYaml } from './parse-yaml.ts';
import { lineError, readLines, type TextSource } from './read-lines.ts';

export const MAX_ALIASES = 10_000;
/** The maximum size of the document with its aliases expanded: one for each node and each character. */
export const MAX_EXPANDED_SIZE = 8 * MIB;

/** The fields whose numbers and booleans are text to the program. */
const TEXT_FIELDS = [
  'name',
  'run',
  'args',
  'env',
  'inputs',
  'outputs',
  'merge.args',
  'shards.grid',
  'shards.array',
  'shards.each',
  'environment',
];

export interface YamlFormat {
  /** The fields whose numbers and booleans keep their spelling. */
  readonly verbatimFields: readonly string[];
  /** The fix for an empty file. */
  readonly ifEmpty: string;
}

const JOB_FILE: YamlFormat = { verbatimFields: TEXT_FIELDS, ifEmpty: '`corpgrid run --print -- COMMAND` writes a job file' };

/**
 * Reads YAML or JSON into a value that is not validated yet. Values that reach the program keep their spelling (`007`, `3.10`).
 *
 * @throws GridError BAD_SPEC
 */
export async function readJobFile(source: TextSource, { verbatimFields, ifEmpty }: YamlFormat = JOB_FILE): Promise<unknown> {
  let text = '';
  for await (const lines of readLines(source)) text += `${lines.join('\n')}\n`;
  const lineCounter = new LineCounter();
  const document = parseYaml(text, source.name, lineCounter);
  const [problem] = document.errors;
  if (problem) {
    const noBreakSpace = /^ *\u00a0|^ *(?:-|[\w-]+:)\u00a0/m.exec(text);
    if (noBreakSpace) {
      const { line } = lineCounter.linePos(noBreakSpace.index);
      throw lineError(source.name, line, 'has a no-break space (U+00A0), as text from a web page does', 'replace each with a plain space');
    }
    const fix = 'indent with spaces, and put quotes around text that starts with { or *, or contains ": "';
    throw lineError(source.name, lineCounter.linePos(problem.pos[0]).line, `is not valid YAML or JSON: ${problem.message}`, fix);
  }
  if (document.contents === null) {
    throw new GridError('BAD_SPEC', `${source.name} is empty`, { fix: ifEmpty });
  }
  checkAliases(document, source.name, lineCounter);
  const value = valueOf(document, source.name);
  visit(document, {
    Scalar(key, node) {
      const { value: parsed, source: written = '' } = node;
      if (node.type === 'PLAIN' && /^[“”„‘’]/.test(written)) {
        const { line } = lineCounter.linePos(node.range?.[0] ?? 0);
        throw lineError(source.name, line, 'has typographic quotes', `write " or ' instead, or around them if they belong to the value`);
      }
      const keepsSpelling = (typeof parsed === 'number' || typeof parsed === 'boolean') && String(parsed) === written;
      if (key !== 'key' && typeof parsed !== 'string' && !keepsSpelling) node.value = written;
    },
  });
  const verbatim = valueOf(document, source.name);
  if (!isRecord(value) || !isRecord(verbatim)) return value;
  const jobs = value['jobs'];
  const verbatimJobs = verbatim['jobs'];
  if (!isRecord(jobs) || !isRecord(verbatimJobs)) return withVerbatimText(value, verbatim, verbatimFields);
  return {
    ...value,
    jobs: Object.fromEntries(Object.entries(jobs).map(([key, job]) => [key, withVerbatimText(job, verbatimJobs[key], verbatimFields)])),
  };
}

function withVerbatimText(job: unknown, verbatim: unknown, fields: readonly string[]): unknown {
  // The arguments of a kernel are numbers.
  if (isRecord(job) && job['kind'] === 'kernel') return job;
  return fields.reduce((result, field) => replaced(result, verbatim, field.split('.')), job);
}

/** A copy of `value` that has what `other` has at the path. Copies, because aliases share objects. */
function replaced(value: unknown, other: unknown, [key, ...rest]: readonly string[]): unknown {
  if (key === undefined) return value === null ? null : other;
  if (!isRecord(value) || !isRecord(other) || !(key in value)) return value;
  return { ...value, [key]: replaced(value[key], other[key], rest) };
}

function valueOf(document: Document, name: string): unknown {
  try {
    return document.toJS({ maxAliasCount: -1 });
  } catch (cause) {
    throw new GridError('BAD_SPEC', `${name} cannot be read: ${messageOf(cause)}`, { cause });
  }
}

/** Bounds what the aliases expand to, without expanding them. The library's own limit counts uses, and so refuses harmless files. */
function checkAliases(document: Document, name: string, lineCounter: LineCounter): void {
  const anchors = new Map<string, { size: number }>();
  let aliases = 0;
  let total = 0;
  function measure(node: unknown): void {
    if (isPair(node)) {
      measure(node.key);
      measure(node.value);
    } else if (isAlias(node)) {
      const refuse = (problem: string, fix: string): GridError =>
        lineError(name, lineCounter.linePos(node.range?.[0] ?? 0).line, problem, fix);
      const anchor = anchors.get(node.source);
      if (anchor === undefined)
        throw refuse(`has the alias *${node.source} without an anchor`, 'put quotes around a pattern that starts with *');
      total += anchor.size;
      aliases += 1;
      if (total > MAX_EXPANDED_SIZE || aliases > MAX_ALIASES) {
        throw refuse('has an alias that makes the file too large when it is expanded', 'use fewer aliases, and do not nest them');
      }
    } else if (isScalar(node) || isCollection(node)) {
      // An alias inside its own anchor would expand without end.
      const anchor = { size: Number.POSITIVE_INFINITY };
      if (node.anchor !== undefined) anchors.set(node.anchor, anchor);
      const before = total;
      total += 1 + (isScalar(node) ? (node.source?.length ?? 0) : 0);
      if (isCollection(node)) for (const item of node.items) measure(item);
      anchor.size = total - before;
    }
  }
  measure(document.contents);
}
