<script lang="ts" module>
  let lastPressed: string | null = null;
</script>

<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { HTMLButtonAttributes } from 'svelte/elements';

  type Props = HTMLButtonAttributes & { look?: 'line' | 'solid' | 'danger'; busy?: boolean; children: Snippet };
  const { look = 'line', busy = false, onclick, children, ...rest }: Props = $props();

  /** A busy button ignores clicks but keeps the focus, which a disabled one would lose. */
  const press: typeof onclick = (event) => {
    const label = event.currentTarget.textContent;
    // The first click of a double click may have put another button here, such as Stop in place of Send.
    if (busy || (event.detail > 1 && label !== lastPressed)) return event.preventDefault();
    lastPressed = label;
    onclick?.(event);
  };
</script>

<button type="button" class={look} aria-busy={busy} aria-disabled={busy} onclick={press} {...rest}>{@render children()}</button>

<style>
  button {
    height: 30px;
    padding: 0 12px;
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
    font-weight: 520;
    white-space: nowrap;
    max-width: 100%;
    overflow-x: clip;
    text-overflow: ellipsis;
    transition: background-color 120ms var(--ease), border-color 120ms var(--ease);
  }
  button:hover:not(:disabled, [aria-disabled='true']) {
    background: var(--over);
    border-color: var(--ink-3);
  }
  .solid {
    background: var(--verdigris);
    border-color: var(--verdigris);
    color: var(--verdigris-ink);
    font-weight: 600;
  }
  .solid:hover:not(:disabled, [aria-disabled='true']) {
    background: color-mix(in oklab, var(--verdigris), var(--ink) 12%);
    border-color: transparent;
  }
  :global(.row-actions) > button {
    height: 24px;
    padding: 0 8px;
    font-size: var(--fs-1);
  }
  :global(.row-actions) > button:not(:first-of-type) {
    margin-left: 2px;
  }
  .danger {
    border-color: var(--signal);
    color: var(--signal);
  }
  button:disabled,
  button[aria-disabled='true'] {
    cursor: not-allowed;
    color: var(--ink-3);
    background: none;
    border-color: var(--line);
  }
</style>
