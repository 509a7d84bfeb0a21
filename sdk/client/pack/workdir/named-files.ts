import type { FileWork } from '#contract/jobs/job-file.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { existsSync, path, realpathSync, statIfExists } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { isPackageFile } from '#runtime/secrets/looks-secret.ts';

import { pathBelow, withRealParent } from '../find-inputs.ts';

/** A file that the shell empties before the command starts. */
const OVERWRITTEN = /(?<!>)>\s*(?!>)("[^"]*"|'[^']*'|[^\s;&|()]+)/g;
const PART = /"([^"]+)"|'([^']+)'|(?:\\ |[^\s"'`;&|<>(),=])+/g;

/** What may be a path in an argument, in a script or in the value of a variable. */
function pathsIn(text: string): string[] {
  const parts = Array.from(text.replaceAll(OVERWRITTEN, '').matchAll(PART), ([bare, double, single]) => {
    const quoted = double ?? single;
    return quoted === undefined ? bare.replaceAll('\\ ', ' ') : pathsIn(quoted);
  });
  return [text, text.slice(text.indexOf('=') + 1), ...parts.flat()];
}

/**
 * The files below the real path `root` that a job's command and `env` name, and the links that lead to them. It leaves out the job's
 * outputs, and files of installed packages, which are useless alone and would hide the job's environment.
 */
export function namedFiles(root: string, { run = [], env = {}, outputs = [] }: Pick<FileWork, 'run' | 'env' | 'outputs'>): string[] {
  const isOutput = declaredBy(outputs.filter((pattern) => /[^*./]/.test(pattern)));
  const names = [...new Set([run, Object.values(env)].flat(2).flatMap(pathsIn))].flatMap((word) => {
    const location = path.resolve(root, word);
    const given = pathBelow(root, location);
    if (!given || ifPossible(() => statIfExists(location)?.isFile()) !== true) return [];
    const real = pathBelow(root, realpathSync(location));
    if (real === null || isOutput(given) || isPackageFile(given) || existsSync(path.resolve(location, '../../pyvenv.cfg'))) return [];
    const steps = parentsOf(`${given}/`).map((step) => withRealParent(path.join(root, step)));
    return [real, ...steps.flatMap((step) => (realpathSync(step) === step ? [] : (pathBelow(root, step) ?? [])))];
  });
  return [...new Set(names)];
}
