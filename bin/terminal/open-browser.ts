import { spawn } from 'node:child_process';

type Environment = Readonly<Record<string, string | undefined>>;

/** The program that opens a link on the user's screen. Null over SSH and without a display, unless BROWSER names one. */
export function browserCommand(env: Environment, platform: NodeJS.Platform): readonly [string, ...string[]] | null {
  if (env['BROWSER']) return [env['BROWSER']];
  if (env['SSH_CONNECTION']) return null;
  if (platform === 'darwin') return ['open'];
  if (platform === 'win32') return ['rundll32', 'url.dll,FileProtocolHandler'];
  return env['DISPLAY'] || env['WAYLAND_DISPLAY'] ? ['xdg-open'] : null;
}

/** A failure is ignored, so the caller also prints the link. */
export function openBrowser(url: string): void {
  const [program, ...args] = browserCommand(process.env, process.platform) ?? [];
  if (program === undefined) return;
  spawn(program, [...args, url], { stdio: 'ignore', detached: true })
    .on('error', () => undefined)
    .unref();
}
