import type { ProblemJson } from '#contract/api/live.ts';

import { codeParts } from '../sentence.ts';

function fieldNamed(form: HTMLFormElement, name: string): HTMLInputElement | undefined {
  const field = form.elements.namedItem(name);
  return field instanceof HTMLElement ? (field as HTMLInputElement) : undefined;
}

/** The field that an error is about. Its path, such as `limits.cores` or `models[0]`, is or begins with the name of a field. */
export function fieldOfProblem(form: HTMLFormElement, { path = '' }: ProblemJson): HTMLInputElement | undefined {
  return fieldNamed(form, path) ?? fieldNamed(form, path.split(/[.[]/)[0] ?? '');
}

/** Words an error with the form's labels: that of its field, and those of the fields that stand for the flags in its fix. */
export function problemInForm(form: HTMLFormElement, problem: ProblemJson): ProblemJson {
  const labelOf = (field: HTMLInputElement | undefined): string | undefined => field?.labels?.[0]?.textContent.replace(/.+/, '“$&”');
  const flagLabel = (flag: string): string => labelOf(fieldNamed(form, flag) ?? fieldNamed(form, flag.slice(2))) ?? flag;
  const label = labelOf(fieldOfProblem(form, problem));
  // A flag within code belongs to a whole command.
  const fix = codeParts(problem.fix ?? '').map(({ text, code }) => (code ? `\`${text}\`` : text.replaceAll(/--\w[\w-]*/g, flagLabel)));
  const message = label === undefined || problem.message.includes(label) ? problem.message : `${label}: ${problem.message}`;
  return { ...problem, message, fix: fix.join('') };
}
