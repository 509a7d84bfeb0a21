import type { z } from 'zod';

import './unknown-fields.ts';

type Issue = z.core.$ZodIssue;

/** `shards.inputs[3].sha256`; empty for the value as a whole. */
function pathOf(path: readonly PropertyKey[]): string {
  return path.map((part, i) => (typeof part === 'number' ? `[${part}]` : `${i === 0 ? '' : '.'}${String(part)}`)).join('');
}

/** Of a union's branches, picks the one that matched furthest into the value, which is probably the intended one. */
function innermost(issue: Issue): Issue {
  if (issue.code !== 'invalid_union') return issue;
  const branches = issue.errors
    .flatMap((issues) => issues.slice(0, 1))
    .map((inner) => innermost({ ...inner, path: [...issue.path, ...inner.path] }));
  const deepest = branches.toSorted((a, b) => b.path.length - a.path.length)[0];
  return deepest === undefined || deepest.path.length === issue.path.length ? issue : deepest;
}

/** Lists the problems of a value for users, each with its path. Misspelt fields come first, because they explain missing ones. */
export function explainAll(error: z.ZodError): readonly { readonly path: string; readonly message: string }[] {
  const issues = error.issues.map(innermost);
  const unknown = issues.filter(({ code }) => code === 'unrecognized_keys');
  return [...unknown, ...issues.filter((issue) => !unknown.includes(issue))].map((issue) => ({
    path: pathOf(issue.path),
    message: wordsFor(issue),
  }));
}

/** The first problem of `explainAll`. */
export function explainIssues(error: z.ZodError): { path: string; message: string } {
  return explainAll(error)[0] ?? { path: '', message: 'the value is not what was expected' };
}

function wordsFor(issue: Issue): string {
  if (issue.code === 'invalid_type' && issue.message.endsWith('received undefined')) return 'is missing';
  // Any other message is the schema's own.
  if (!/^Too (big|small): /.test(issue.message)) return issue.message;
  if (issue.code === 'too_big') return boundWords(issue, issue.inclusive === false ? 'less than' : 'at most', issue.maximum);
  if (issue.code === 'too_small') return boundWords(issue, issue.inclusive === false ? 'more than' : 'at least', issue.minimum);
  return issue.message;
}

function boundWords({ origin, exact }: { origin: string; exact?: boolean }, relation: string, bound: number | bigint): string {
  const amount = `${exact === true ? 'exactly' : relation} ${bound}`;
  const unit = { string: 'character', array: 'item' }[origin];
  return unit === undefined ? `must be ${amount}` : `must have ${amount} ${unit}${bound === 1 ? '' : 's'}`;
}
