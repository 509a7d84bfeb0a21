import { isForCmd, isForUnix } from '#contract/jobs/cmd-line.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { isShell } from '#contract/jobs/nested-shell.ts';
import { path } from '#runtime/files/file-platform.ts';
import { windowsNamesProblem } from '#runtime/files/windows-names.ts';

import { type FlagLabels, flagValues } from '../run-flags/flag-labels.ts';
import { listed } from './amounts.ts';
import { pathBelow } from './find-inputs.ts';
import { isFolder } from './walk-files.ts';

/**
 * Warns of what does not suit the systems that may run a job.
 *
 * @param root the local folder that stands for the working directory
 * @param words the words of the command
 * @param sent the locations of the job's files
 */
export function systemWarnings(
  job: FileWork,
  root: string,
  words: readonly string[],
  sent: ReadonlySet<string>,
  labels?: FlagLabels,
): string[] {
  const { run = [], outputs = [], constraints: { os = ['linux'] } = {} } = job;
  const hasWindows = os.includes('win32');
  const hasOthers = os.some((system) => system !== 'win32');
  const argv = typeof run === 'string' ? [] : run;
  const [program = ''] = argv;
  const needsWindows = isForCmd(argv);
  const needsOthers = isForUnix(run, os);
  // Elsewhere a backslash is an escape, as in \n.
  function isWindowsPath(word: string): boolean {
    const folder = /^(?:-[\w-]+=)?([^\\/]+)\\[\p{L}\p{N}_*{]/u.exec(word)?.[1];
    if (folder === undefined) return false;
    return /^[a-z]:$/i.test(folder) || isFolder(path.resolve(root, folder)) || outputs.some((each) => `${each}/`.startsWith(`${folder}/`));
  }
  const paths = [...new Set([...words, ...Object.values(job.env ?? {})])].filter(isWindowsPath);
  const patterns = outputs.filter((pattern) => /\w\\[\w*{]/.test(pattern));
  const isInline = /(^|\\)(powershell|pwsh)(\.exe)?$/i.test(program) && !argv.some((word) => /^-f(ile)?$/i.test(word));
  const forWindows = flagValues(['--os', 'windows'], labels);
  const unstorable = hasWindows ? windowsNamesProblem([...sent].flatMap((location) => pathBelow(root, location) || [])) : null;
  return [
    hasOthers && paths.length > 0 && `the command names ${listed(paths)}, but only Windows takes a backslash between folders. Write /`,
    patterns.length > 0 && `in the output pattern ${listed(patterns)}, a backslash escapes the next character. Write / between folders`,
    !hasWindows && needsWindows && !needsOthers && `${program} needs Windows, but the job is not for it. Give ${forWindows}`,
    hasWindows && hasOthers && argv !== run && 'shell text is for /bin/sh, so no Windows machine gets this job. Give `run` as a list',
    hasWindows && needsWindows && needsOthers && `no Windows machine gets ${program}. If it is a batch file, give ${forWindows}`,
    hasWindows && isShell(program) && `Windows has no ${program}, unless the job brings it. Start the program directly, or use cmd /c`,
    isInline &&
      /(?<!\$)\{\w+\}/.test(argv.join(' ')) &&
      'PowerShell reads the value of a placeholder in its command as code. Use -File, or a variable such as $env:CORPGRID_FILE',
    unstorable,
  ].filter((warning) => typeof warning === 'string');
}
