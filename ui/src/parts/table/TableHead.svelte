<script lang="ts">
  import { setContext, type Snippet } from 'svelte';

  /** A `Column` within it renders its heading instead of its cell. */
  const { children }: { children: Snippet } = $props();
  setContext('table-head', true);
</script>

<thead><tr>{@render children()}</tr></thead>
