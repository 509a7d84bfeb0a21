import type { ProblemJson } from '#contract/api/live.ts';

import { inUiWords } from './ui-words.ts';

function fieldNamed(form: HTMLFormElement, name: string): HTMLInputElement | undefined {
  const field = form.elements.namedItem(name);
  return field instanceof HTMLElement ? (field as HTMLInputElement) : undefined;
}

/** The field that an error is about. Its path, such as `limits.cores` or `models[0]`, is or begins with the name of a field. */
export function fieldOfProblem(form: HTMLFormElement, { path = '' }: ProblemJson): HTMLInputElement | undefined {
  return fieldNamed(form, path) ?? fieldNamed(form, path.split(/[.[]/)[0] ?? '');
}

/** The label of the field for this name or flag. */
export function labelInForm(form: HTMLFormElement, name: string): string | undefined {
  const bare = name.replace(/^--(no-)?/, '').replace(/^script$/, 'the command');
  return (fieldNamed(form, `--${bare.replaceAll(/[A-Z]/g, '-$&').toLowerCase()}`) ?? fieldNamed(form, bare))?.labels?.[0]?.textContent;
}

/** Words an error with the form's labels: that of its field, and those of the fields that stand for the flags in its fix. */
export function problemInForm(form: HTMLFormElement, problem: ProblemJson): ProblemJson {
  const label = fieldOfProblem(form, problem)?.labels?.[0]?.textContent.replace(/.+/, '“$&”');
  const message = label === undefined || problem.message.includes(label) ? problem.message : `${label}: ${problem.message}`;
  const fix = inUiWords(problem.fix ?? '', (flag) => labelInForm(form, flag));
  return { ...problem, message, fix };
}
