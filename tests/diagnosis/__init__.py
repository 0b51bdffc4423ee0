"""Scores the diagnosis on drawn incidents whose cause is known, and on healthy clusters with unusual layouts."""
