import { onOneLine, shown } from './print.ts';

/** Shows one progress line for each step of a pipeline. */
export interface StepLines {
  /** `stage` names the step's state: without a terminal, a line of a new stage is written at once. */
  update(step: number, text: string, stage: string): void;
  /** Erases the lines on a terminal, to make room for other output. The next update draws them again. */
  clear(): void;
}

/** The minimum interval between the lines of one stage of a step when the output is not a terminal. */
const LINE_EVERY_MS = 5000;

/** On a terminal with room for all steps, the lines are rewritten in place. Otherwise each change is a new line. */
export function createStepLines(
  steps: number,
  stream: Pick<NodeJS.WriteStream, 'write' | 'isTTY' | 'columns' | 'rows'> = process.stderr,
  now: () => number = () => performance.now(),
): StepLines {
  const lines = Array.from({ length: steps }, () => ({ text: '', stage: '', writtenAt: 0 }));
  const redraws = stream.isTTY && steps < (stream.rows || 24);
  let isDrawn = false;
  const erased = (): string => (isDrawn ? `\x1b[${steps}A\r\x1b[J` : '');
  return {
    update(step, given, stage) {
      const text = onOneLine(shown(given));
      const last = lines[step];
      if (last === undefined || (text === last.text && isDrawn === redraws)) return;
      if (!redraws && stage === last.stage && now() - last.writtenAt < LINE_EVERY_MS) return;
      lines[step] = { text, stage, writtenAt: now() };
      if (!redraws) return void stream.write(`${text}\n`);
      // Without line wrapping, each step takes one row, whatever the width of its characters.
      stream.write(`${erased()}\x1b[?7l${lines.map((line) => `${line.text.slice(0, (stream.columns || 80) - 1)}\n`).join('')}\x1b[?7h`);
      isDrawn = true;
    },
    clear() {
      if (isDrawn) stream.write(erased());
      isDrawn = false;
    },
  };
}
