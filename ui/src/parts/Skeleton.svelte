<script lang="ts">
  /** A placeholder for rows that are loading. Its label appears only if the wait is noticeable. */
  const { label, rows = 6 }: { label: string; rows?: number } = $props();
</script>

<div class="skeleton" role="status">
  <span class="footnote">{label}…</span>
  {#each Array.from({ length: rows }, (_, i) => i) as row (row)}<i style:width="{90 - ((row * 17) % 45)}%"></i>{/each}
</div>

<style>
  div {
    display: grid;
    gap: 14px;
    padding: 14px 0;
  }
  span {
    animation: appear 0.6s step-end;
  }
  @keyframes appear {
    from {
      opacity: 0;
    }
  }
  i {
    height: 14px;
    background: var(--line);
    animation: pulse 1.6s var(--ease) infinite alternate;
  }
  @keyframes pulse {
    to {
      opacity: 0.45;
    }
  }
</style>
