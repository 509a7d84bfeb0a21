import type { Component } from 'svelte';

/** One entry of the route table in pages.ts. */
export interface Page {
  /** A segment such as `:job` matches any value, which the component receives as the prop `job`. */
  readonly path: string;
  readonly title: string;
  /** An entry in the navigation. `g` and then `key` opens the page. A page for diagnosis is listed in the account menu. */
  readonly nav?: { readonly label: string; readonly key: string; readonly isDiagnostic?: true };
  /** The API route without which the page is useless, as in `GET /api/jobs`. A role that may not use it does not see the page. */
  readonly needs: string;
  /** The command palette offers these; `href` may carry a query that opens a dialog. */
  readonly commands?: readonly { readonly label: string; readonly href: string; readonly needs: string }[];
  readonly load: () => Promise<{ readonly default: Component<never> }>;
}

export interface PageMatch {
  readonly page: Page;
  readonly params: Readonly<Record<string, string>>;
}

const segmentsOf = (path: string): string[] => path.split('/').filter(Boolean);

/** The page at this path, or null. `/` is the first page, and a literal segment wins over a parameter. */
export function matchPage(pages: readonly Page[], path: string): PageMatch | null {
  const segments = segmentsOf(path);
  if (segments.length === 0) return pages[0] ? { page: pages[0], params: {} } : null;
  const matches = pages.flatMap((page) => {
    const params = paramsOf(segmentsOf(page.path), segments);
    return params ? [{ page, params }] : [];
  });
  return matches.sort((a, b) => Object.keys(a.params).length - Object.keys(b.params).length)[0] ?? null;
}

function paramsOf(pattern: readonly string[], segments: readonly string[]): Record<string, string> | null {
  if (pattern.length !== segments.length) return null;
  const params: Record<string, string> = {};
  for (const [index, expected] of pattern.entries()) {
    const segment = segments[index] ?? '';
    if (expected.startsWith(':')) {
      try {
        params[expected.slice(1)] = decodeURIComponent(segment);
      } catch {
        return null;
      }
    } else if (expected !== segment) return null;
  }
  return params;
}

/** Whether `page` is `parent` or lies below it, as `/jobs/:job` lies below `/jobs`. */
export function isWithin(page: Page, parent: Page): boolean {
  return `${page.path}/`.startsWith(`${parent.path}/`);
}
