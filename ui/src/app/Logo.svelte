<script lang="ts">
  /** Decorative: the product's name is next to it. */
</script>

<svg width="22" height="22" viewBox="0 0 22 22" aria-hidden="true">
  <path fill="var(--line-strong)" d="M0 0h6v6H0zM8 0h6v6H8zM16 8h6v6h-6zM0 16h6v6H0zM8 16h6v6H8z" />
  <path fill="var(--verdigris)" d="M16 0h6v6h-6zM8 8h6v6H8zM0 8h6v6H0z" />
  <path fill="var(--copper)" d="M16 16h6v6h-6z" />
</svg>
