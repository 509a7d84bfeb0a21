/** Why a file cannot be started as a program, judged by its first bytes. The client warns with this, and the agent explains a failure. */

/** Linux reads this much of a `#!` line. */
export const SCRIPT_START_BYTES = 256;

export const CRLF_PROBLEM = 'has Windows line ends (CRLF): save it with LF line ends, or convert it with dos2unix';

/** A pattern for the top-level folders that hold users' files, of which no sandbox has one. */
export const USER_FOLDERS = '/(?:home|Users|root|scratch|mnt|media|nfs|gpfs|lustre)';

/** The program that the `#!` line names. */
export function interpreterOf(start: string): string | undefined {
  return /^#![ \t]*(\S+)/.exec(start)?.[1];
}

/** Continues a sentence that starts with the file's name; null if nothing is evident. `start` has one character for each byte. */
export function startProblem(start: string, isExecutable: boolean): string | null {
  if (/^(\xff\xfe|\xfe\xff)/.test(start)) return 'is saved as UTF-16: save it as UTF-8 with LF line ends';
  if (start.startsWith('\xef\xbb\xbf#!'))
    return 'has a byte order mark before its #! line: save it as UTF-8 without one, with LF line ends';
  if (/^#![^\n]*\r/.test(start)) return CRLF_PROBLEM;
  return isExecutable ? null : 'is not executable: run chmod +x on it, or put its interpreter before it';
}
