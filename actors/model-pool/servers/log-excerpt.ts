const LAST_LINES = 20;
const MAX_LINE = 500;
/** Of the earlier lines that name an error, this many from the start and as many from the end are kept. */
const CAUSES = 5;
/** vLLM begins each line of a traceback with ERROR, so that word alone says nothing. */
const CAUSE = /\w(?:Error|Exception): |\b(?:[Ee]rror|[Ff]atal)\b[: ]|[Oo]ut of memory|[Ff]ailed to/;

/** Collects the end of a log, and the earlier lines that name an error. A server's last traceback often only refers to one of those. */
export class LogExcerpt {
  readonly #causes: string[] = [];
  readonly #last: string[] = [];
  #partial = '';

  add(text: string): void {
    const lines = (this.#partial + text).split(/[\r\n]/);
    this.#partial = (lines.pop() ?? '').slice(0, MAX_LINE);
    for (const line of lines) if (line.trim() !== '') this.#last.push(line.slice(0, MAX_LINE));
    for (const line of this.#last.splice(0, this.#last.length - LAST_LINES)) {
      if (!CAUSE.test(line) || this.#causes.includes(line)) continue;
      if (this.#causes.push(line) > 2 * CAUSES) this.#causes.splice(CAUSES, 1);
    }
  }

  end(): string {
    this.add('\n');
    return [...this.#causes, ...(this.#causes.length === 0 ? [] : ['…']), ...this.#last].join('\n');
  }
}
