import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { createProgress, type Heartbeat, withHeartbeat } from '#bin/terminal/progress.ts';

function recorded(isTTY: boolean): { written: string[]; stream: Parameters<typeof createProgress>[0] } {
  const written: string[] = [];
  const write = (text: string | Uint8Array): boolean => written.push(String(text)) > 0;
  return { written, stream: { write, isTTY, columns: 80 } };
}

describe('progress', () => {
  it('without a terminal writes at most a line a second, and always the last', () => {
    const { written, stream } = recorded(false);
    let now = 0;
    const progress = createProgress(stream, () => now);
    for (let done = 1; done <= 52; done += 1) {
      now += 50;
      progress.update(`${done} of 52`);
    }
    progress.end();
    progress.end();
    expect(written).toEqual(['1 of 52\n', '21 of 52\n', '41 of 52\n', '52 of 52\n']);
  });

  it('without a terminal writes a line that came too early once it is repeated, and only once', () => {
    const { written, stream } = recorded(false);
    let now = 0;
    const progress = createProgress(stream, () => now);
    progress.update('contacting the server');
    for (now = 500; now < 5_000; now += 500) progress.update('installing');
    expect(written).toEqual(['contacting the server\n', 'installing\n']);
  });

  it('replaces control characters, since names and reasons come from untrusted machines', () => {
    const { written, stream } = recorded(false);
    createProgress(stream, () => 0).update('job \u001b]52;c;cm0gLXJm\u0007 \u009b2J, 1 of 2');
    expect(written).toEqual(['job \ufffd]52;c;cm0gLXJm\ufffd \ufffd2J, 1 of 2\n']);
  });

  it('on a terminal rewrites one line, and keeps it at the end', () => {
    const { written, stream } = recorded(true);
    const progress = createProgress(stream, () => 0);
    progress.update('1 of 2');
    progress.update('2 of 2');
    progress.end();
    expect(written).toEqual(['\r\u001b[2K1 of 2', '\r\u001b[2K2 of 2', '\n']);
  });
});

describe('progress with a heartbeat', () => {
  async function written(isTTY: boolean, work: (progress: Heartbeat) => void): Promise<string[]> {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const output = recorded(isTTY);
    await withHeartbeat('preparing', (progress) => Promise.resolve(work(progress)), output.stream);
    expect(vi.getTimerCount()).toBe(0);
    return output.written;
  }

  it('without a terminal repeats an unchanged line every four seconds, also before the first update', async () => {
    const lines = await written(false, (progress) => {
      vi.advanceTimersByTime(5_000);
      for (let second = 0; second < 9; second += 1) {
        progress.update('looking up');
        vi.advanceTimersByTime(1_000);
      }
    });
    expect(lines).toEqual(['preparing (4s)\n', 'looking up\n', 'looking up (4s)\n', 'looking up (8s)\n']);
  });

  it('without a terminal repeats a line at the interval that its caller chose', async () => {
    const lines = await written(false, (progress) => {
      progress.update('building', true, 30);
      vi.advanceTimersByTime(59_000);
    });
    expect(lines).toEqual(['building\n', 'building (30s)\n']);
  });

  it('repeats a line once a minute after five minutes, and never one that is not timed', async () => {
    const lines = await written(false, (progress) => {
      progress.update('building');
      vi.advanceTimersByTime(370_000);
      progress.update('running', false);
      vi.advanceTimersByTime(60_000);
    });
    expect(lines.slice(-4)).toEqual(['building (4m 56s)\n', 'building (5m)\n', 'building (6m)\n', 'running\n']);
  });

  it('on a terminal keeps the duration visible at the end of a long line', async () => {
    const lines = await written(true, (progress) => {
      progress.update('x'.repeat(200));
      vi.advanceTimersByTime(5_000);
    });
    expect(lines.slice(1)).toEqual([...[4, 5].map((seconds) => `\r\u001b[2K${'x'.repeat(74)} (${seconds}s)`), '\n']);
  });

  it('says nothing about a short wait, or after the line was cleared', async () => {
    const lines = await written(false, (progress) => {
      vi.advanceTimersByTime(3_000);
      progress.clear();
      vi.advanceTimersByTime(60_000);
    });
    expect(lines).toEqual([]);
  });
});
