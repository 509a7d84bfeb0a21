import { GridProblem } from '../live/problem.ts';

/** The origin of the address that the user typed. @throws GridProblem if a join line cannot contain it */
export function originOf(text: string): string {
  const origin = URL.canParse(text.trim()) ? new URL(text.trim()).origin : '';
  if (/^https?:\/\/[\w.:[\]-]+$/.test(origin)) return origin;
  const message = `${JSON.stringify(text)} is not an http or https address`;
  throw new GridProblem({ code: 'BAD_REQUEST', message, path: 'url', fix: 'enter an address such as https://grid.example.com:7070' });
}

export function isLoopback(origin: string): boolean {
  return /^(localhost|127(\.\d+){3}|\[::1\])$/.test(new URL(origin).hostname);
}

/** The command that points the CLI and the SDK at this grid. Without it, they would contact a grid on the user's own machine. */
export function exportLine(url: string, key: string, pin: string | null | undefined): string {
  return `export CORPGRID_URL=${url} CORPGRID_KEY=${key}${pin ? ` CORPGRID_PIN=${pin}` : ''}`;
}
