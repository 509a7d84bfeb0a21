import { Writable } from 'node:stream';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { createReplyPrinter } from '#bin/terminal/reply-printer.ts';

function printerWith(isTTY: boolean) {
  const written = { stdout: '', stderr: '' };
  const streamOf = (name: keyof typeof written): Writable => {
    const stream = new Writable({
      write(chunk: Buffer, _encoding, done) {
        written[name] += chunk.toString();
        done();
      },
    });
    return Object.assign(stream, { isTTY });
  };
  return { printer: createReplyPrinter(streamOf('stdout'), streamOf('stderr')), written };
}

describe('the reply printer', () => {
  it('keeps reasoning out of stdout, and ends each stream with one line break', () => {
    const { printer, written } = printerWith(false);
    for (const text of ['Let me ', 'see.']) printer.onReasoning(text);
    for (const text of ['One\r', '\n\ttwo\n']) printer.onContent(text);
    printer.end();
    expect(written).toEqual({ stdout: 'One\n\ttwo\n', stderr: 'Let me see.\n' });
  });

  it('replaces control characters, also of a sequence that arrives in pieces', () => {
    const { printer, written } = printerWith(false);
    printer.onReasoning('\x9b2J');
    for (const text of ['a\x1b', ']0;title', '\x07\bb']) printer.onContent(text);
    printer.end();
    expect(written).toEqual({ stdout: 'a\ufffd]0;title\ufffd\ufffdb\n', stderr: '\ufffd2J\n' });
  });

  it('dims reasoning on a terminal with colours', () => {
    vi.stubEnv('FORCE_COLOR', '1');
    vi.stubEnv('NO_COLOR', undefined);
    onTestFinished(() => void vi.unstubAllEnvs());
    const { printer, written } = printerWith(true);
    printer.onReasoning('hm');
    printer.onContent('yes');
    expect(written).toEqual({ stdout: 'yes', stderr: '\x1b[2mhm\x1b[22m\n' });
  });
});
