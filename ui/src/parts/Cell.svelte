<script lang="ts">
  import type { CellKind } from '../charts/cell-kinds.ts';

  /** A state's icon. Screen readers skip it, because the adjacent text names the state. */
  const { kind, size = 10 }: { kind: CellKind; size?: number } = $props();
</script>

<svg width={size} height={size} viewBox="0 0 12 12" aria-hidden="true">
  {#if kind === 'agreed'}
    <rect width="12" height="12" fill="var(--verdigris)" />
  {:else if kind === 'idle'}
    <rect width="12" height="12" fill="var(--line-strong)" />
  {:else if kind === 'waiting'}
    <rect width="12" height="12" fill="var(--line)" />
  {:else if kind === 'voting'}
    <rect x="1" y="1" width="10" height="10" fill="none" stroke="var(--verdigris)" stroke-width="2" />
  {:else if kind === 'blocked'}
    <rect x=".5" y=".5" width="11" height="11" fill="none" stroke="var(--ink-3)" />
  {:else if kind === 'running'}
    <rect width="12" height="12" fill="var(--line)" />
    <rect y="6" width="12" height="6" fill="var(--cobalt)" />
  {:else if kind === 'draining'}
    <rect x=".5" y=".5" width="11" height="11" fill="none" stroke="var(--sky)" />
    <rect y="7" width="12" height="5" fill="var(--sky)" />
  {:else if kind === 'retrying'}
    <rect width="12" height="12" fill="var(--line)" />
    <path d="M0 4 4 0M0 8 8 0M0 12 12 0M4 12l8-8M8 12l4-4" stroke="var(--amber)" stroke-width="1.6" />
  {:else if kind === 'dissent'}
    <rect width="12" height="12" fill="var(--verdigris)" />
    <path d="M12 0v12H0z" fill="var(--signal)" />
  {:else if kind === 'failed'}
    <rect width="12" height="12" fill="var(--signal)" />
    <path d="m2.5 2.5 7 7m0-7-7 7" stroke="var(--bg)" stroke-width="1.8" />
  {/if}
</svg>

<style>
  svg {
    display: inline-block;
  }
</style>
