"""Code that exists only for coordinators up to data format 3. It keeps their exact behaviour, and gets no new features."""
