<script lang="ts">
  import type { Snippet } from 'svelte';

  /** A boxed message: a success (`good`), information (`note`), a warning (`warn`) or an error (`bad`). */
  interface Props {
    tone: 'good' | 'note' | 'warn' | 'bad';
    role?: 'status' | 'alert';
    children: Snippet;
  }
  const { tone, role, children }: Props = $props();
</script>

<div class="notice {tone}" {role}>
  <svg width="16" height="16" viewBox="0 0 16 16" aria-hidden="true" fill="none" stroke="currentColor" stroke-width="2.4">
    {#if tone === 'good'}<path d="m2 8.5 4 4 8-9" />
    {:else if tone === 'bad'}<path d="m3 3 10 10m0-10L3 13" />
    {:else if tone === 'warn'}<path d="M8 2v7.5M8 12v2.4" />
    {:else}<path d="M8 6.5V14M8 1.6V4" />{/if}
  </svg>
  <div>{@render children()}</div>
</div>

<style>
  .notice {
    display: flex;
    gap: var(--sp-3);
    padding: var(--sp-3) var(--sp-4);
    border-left: 3px solid var(--tone);
    background: color-mix(in oklab, var(--tone) 13%, var(--bg));
  }
  .notice div {
    min-width: 0;
    flex: 1;
  }
  .notice :global(p) {
    text-wrap: pretty;
  }
  .notice :global(p + p) {
    color: var(--ink-2);
  }
  svg {
    margin-top: 2px;
    color: var(--tone);
  }
  .good {
    --tone: var(--verdigris);
    background: var(--verdigris-wash);
  }
  .note {
    --tone: var(--ink-3);
  }
  .warn {
    --tone: var(--amber);
  }
  .bad {
    --tone: var(--signal);
  }
</style>
