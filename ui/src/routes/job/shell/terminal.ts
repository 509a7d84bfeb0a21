import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import '@xterm/xterm/css/xterm.css';

import { openExec } from '#sdk/client/open-exec.ts';
import type { GridApi } from '#sdk/client/grid-api.ts';

const FONT = { fontFamily: "'IBM Plex Mono', monospace", fontSize: 13 };

// xterm.js sets `style` attributes on spans and appends `<style>` elements to a div. The content security policy forbids both, and xterm.js
// has no hook that covers them, so these two methods apply the same rules through the CSS object model, which the policy allows.
HTMLSpanElement.prototype.setAttribute = function (name, value) {
  if (name === 'style') this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
};
HTMLDivElement.prototype.appendChild = function (child) {
  if (!(child instanceof HTMLStyleElement)) return this.insertBefore(child, null);
  const sheet = new CSSStyleSheet();
  sheet.replaceSync(child.textContent);
  new MutationObserver(() => sheet.replaceSync(child.textContent)).observe(child, { childList: true });
  document.adoptedStyleSheets.push(sheet);
  return child;
};

/** Runs a shell of the shard in a terminal that fills `place`, and resolves to its exit code. `signal` ends the shell and removes the terminal. */
export async function runShell(api: GridApi, job: string, shard: number, place: HTMLElement, signal: AbortSignal): Promise<number> {
  // The terminal measures its cells once.
  await document.fonts.load(`${FONT.fontSize}px ${FONT.fontFamily}`);
  signal.throwIfAborted();
  const terminal = new Terminal({ ...FONT, minimumContrastRatio: 4.5 });
  const fit = new FitAddon();
  const observer = new ResizeObserver(() => fit.fit());
  terminal.loadAddon(fit);
  terminal.open(place);
  // The shell gets Tab, so Shift+Tab is the keyboard's way out.
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => key !== 'Tab' || !shiftKey);
  fit.fit();
  signal.addEventListener('abort', () => {
    observer.disconnect();
    terminal.dispose();
    document.adoptedStyleSheets = [];
  });
  const session = await openExec(api, job, { shard, terminal: { columns: terminal.cols, rows: terminal.rows } });
  return new Promise<number>((resolve, reject) => {
    signal.throwIfAborted();
    signal.addEventListener('abort', reject);
    terminal.onData((text) => void session.write(new TextEncoder().encode(text)).catch(reject));
    terminal.onResize(({ cols, rows }) => void session.resize({ columns: cols, rows }).catch(reject));
    observer.observe(place);
    terminal.focus();
    session.read((_, bytes) => new Promise<void>((shown) => terminal.write(bytes, shown))).then(resolve, reject);
  }).finally(() => void session.close());
}
